// Seeded decisions against a model. The long run: CHAIN_DECISIONS=10000 npx vitest run test/kms/policy/chain/quorum
import { createHash } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import type { PolicyError } from '../../../../src/lib/errors/policy-error.ts';
import {
  activateRoot,
  addRoot,
  APP_ID,
  filled,
  MACHINE,
  OS_IMAGE,
  steppedPolicy,
} from '../../../support/chain/machines.ts';
import { type Behaviour, forwardTo, startProxy } from '../../../support/chain/rpc-proxy.ts';
import { startTestChain, type TestChain } from '../../../support/chain/test-chain.ts';

const DECISIONS = Number(process.env['CHAIN_DECISIONS'] ?? 400);
const SEED = process.env['CHAIN_SEED'] ?? '1';
const CONFIRMATIONS = 2;
const FAULTS = ['delay', 'rateLimit', 'fork', 'lag', 'lie'] as const;

const isForging = (fault: string): boolean => fault === 'lie' || fault === 'fork';

interface State {
  readonly root: number;
  readonly app: number;
  /** `image <epoch>` and `compose <epoch> <version>`. */
  readonly entries: ReadonlySet<string>;
}

interface Asked {
  readonly version: number;
  readonly rootEpoch: number | null;
  readonly appEpoch: number | null;
}

let draws = 0;
const below = (limit: number): number =>
  createHash('sha256').update(`${SEED} ${draws++}`).digest().readUInt32BE() % limit;

/** @param history the state after each block */
function model(history: readonly State[], lag: number, { version, rootEpoch, appEpoch }: Asked): string {
  const [head, confirmed] = [history.at(-1 - lag), history.at(-1 - lag - CONFIRMATIONS)] as [State, State];
  const [root, app] = [rootEpoch ?? confirmed.root, appEpoch ?? confirmed.app];
  const allows = (state: State): boolean =>
    root <= state.root &&
    app <= state.app &&
    state.entries.has(`image ${root}`) &&
    state.entries.has(`compose ${app} ${version}`);
  return allows(confirmed) && allows(head) ? `allowed ${confirmed.root}/${confirmed.app}` : 'NOT_REGISTERED';
}

async function deployed(): Promise<TestChain> {
  const node = await startTestChain();
  onTestFinished(node.stop);
  await addRoot(node, 0);
  await node.chain.send(node.kms, 'addOsImageHashAtEpochs(uint256,uint256,bytes32)', 0n, 0n, OS_IMAGE);
  await node.chain.placeApp(node.kms, APP_ID, filled(1));
  await node.chain.rpc('anvil_mine', 8);
  return node;
}

/** One act of an owner. @returns the state after each of its blocks */
async function change(node: TestChain, state: State): Promise<readonly State[]> {
  const { chain, kms } = node;
  const kind = below(24);
  if (kind === 0) {
    await addRoot(node, state.root + 1);
    await activateRoot(node, state.root + 1);
    return [state, { ...state, root: state.root + 1 }];
  }
  if (kind < 3) {
    await chain.send(APP_ID, 'advanceAppEpoch(uint256)', BigInt(state.app));
    return [{ ...state, app: state.app + 1 }];
  }
  const [verb, version, isImage] = [below(4) === 0 ? 'remove' : 'add', 1 + below(2), kind < 8];
  const row = BigInt(Math.max(0, isImage ? state.root - Number(below(4) === 0) : state.app + 1 - below(3)));
  if (isImage) await chain.send(kms, `${verb}OsImageHashAtEpochs(uint256,uint256,bytes32)`, row, row, OS_IMAGE);
  else await chain.send(APP_ID, `${verb}ComposeHashAtEpoch(uint256,bytes32)`, row, filled(version));
  const entries = new Set(state.entries);
  entries[verb === 'add' ? 'add' : 'delete'](isImage ? `image ${row}` : `compose ${row} ${version}`);
  return [{ ...state, entries }];
}

function lying(honest: ReturnType<typeof forwardTo>, way: number): Behaviour {
  return async (request) => {
    const answer = await honest(request);
    const { result } = answer;
    if (way === 0 && typeof result === 'object') return { result: { ...result, number: '0xffffff' } };
    if (request.method !== 'eth_call' || typeof result !== 'string') return answer;
    if (way === 1) return { error: { code: 3, message: 'execution reverted', data: '0x' } };
    // The second word of a decision is the verdict.
    return result.length < 500
      ? answer
      : { result: `${result.slice(0, 129)}${1 - Number(result[129])}${result.slice(130)}` };
  };
}

it(
  `decides ${DECISIONS} times as the model does, behind faulty endpoints`,
  { timeout: DECISIONS * 300 },
  async ({ annotate }) => {
    const [node, fork] = await Promise.all([deployed(), deployed()]);
    await fork.chain.send(APP_ID, 'addComposeHashAtEpoch(uint256,bytes32)', 0n, filled(2));
    const [honest, forked] = [forwardTo(node.chain.url), forwardTo(fork.chain.url)];
    const proxies = await Promise.all([honest, honest, honest].map(startProxy));
    onTestFinished(() => proxies.forEach((proxy) => proxy.stop()));
    const settings = { ...node.settings, rpc_urls: proxies.map(({ url }) => url), confirmations: CONFIRMATIONS };
    let later = steppedPolicy(settings);
    const history = Array.from({ length: 8 }, (): State => ({
      root: 0,
      app: 0,
      entries: new Set(['image 0', 'compose 0 1']),
    }));
    const seen: Record<string, number> = {};

    for (let made = 0; made < DECISIONS; made += 8) {
      const blocks = await change(node, history.at(-1) as State);
      history.push(...blocks);
      await fork.chain.rpc('anvil_mine', blocks.length);
      const head = Number(await node.chain.rpc('eth_blockNumber'));
      const [lag, way, first] = [1 + below(3), below(3), below(3)];
      const behaviours: Record<(typeof FAULTS)[number], Behaviour> = {
        delay: (request) => delay(lag * 4).then(() => honest(request)),
        rateLimit: async (request) =>
          way === 0
            ? { status: 429, headers: { 'retry-after': '3600' } }
            : request.method === 'eth_call'
              ? { error: { code: -32_000, message: 'rate limit' } }
              : honest(request),
        fork: forked,
        lag: async (request) =>
          Number(request.params[0]) > head - lag
            ? { result: null }
            : honest(
                request.params[0] === 'latest'
                  ? { ...request, params: [`0x${(head - lag).toString(16)}`, false] }
                  : request,
              ),
        lie: lying(honest, way),
      };
      // Two that forge the same answer are a quorum, which is trusted.
      const faults = [FAULTS[below(5)], FAULTS[below(10)]].filter((fault) => fault !== undefined);
      if (faults.filter(isForging).length === 2) faults.pop();
      for (const [index, proxy] of proxies.entries()) {
        const fault = faults[(first + index) % 3];
        proxy.behaviour = fault === undefined ? honest : behaviours[fault];
      }
      const hasHonestQuorum = faults.filter((fault) => fault !== 'delay').length < 2;
      const isBehind = faults.join() === 'lag,lag';
      const { root, app } = history.at(-1) as State;
      const selector = (current: number): number | null => (below(3) > 0 ? null : Math.max(0, current + 1 - below(4)));
      const policy = later();
      const questions = Array.from({ length: 8 }, (): Asked => ({
        version: 1 + below(2),
        rootEpoch: selector(root),
        appEpoch: selector(app),
      }));
      await Promise.all(
        questions.map(async (asked) => {
          const outcome = await policy
            .authorizeApp({ ...MACHINE, composeHash: filled(asked.version).slice(2) }, 'app_get_key', asked)
            .then(
              ({ epochs }) => `allowed ${epochs?.rootEpoch}/${epochs?.appEpoch}`,
              (error: PolicyError) => error.code,
            );
          const right = [
            model(history, isBehind ? lag : 0, asked),
            // Two that are wrong in different ways can still give the same answer, and are then a quorum.
            ...(faults.includes('lag') && faults.some(isForging) ? [model(history, lag, asked)] : []),
            ...(hasHonestQuorum ? [] : ['BACKEND_CHAIN_UNAVAILABLE']),
          ];
          expect(right, JSON.stringify({ SEED, made, faults, lag, way, asked })).toContain(outcome);
          const kind = outcome.replace(/ .*/, '');
          seen[kind] = (seen[kind] ?? 0) + 1;
        }),
      );
      // What an endpoint has said about a block is kept, so a lie would count as a further fault in the next turn.
      if (faults.includes('lie')) later = steppedPolicy(settings);
    }
    await annotate(JSON.stringify(seen));
    expect(Object.keys(seen).sort()).toEqual(['BACKEND_CHAIN_UNAVAILABLE', 'NOT_REGISTERED', 'allowed']);
  },
);
