// One provider is stuck and another is of little use, with default settings. Anvil finalizes a block after 64 more.
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { BootInfo } from '../../../../src/attestation/evidence/boot-info.ts';
import type { AppAuthorizer } from '../../../../src/kms/authorization/app-authorizer.ts';
import type { Hex } from '../../../../src/kms/policy/chain/abi.ts';
import type { PolicyError } from '../../../../src/lib/errors/policy-error.ts';
import {
  activateRoot,
  addRoot,
  APP_ID,
  COMPOSE,
  DEVICE,
  filled,
  MACHINE,
  MEASUREMENT,
  OS_IMAGE,
  steppedPolicy,
} from '../../../support/chain/machines.ts';
import { distant, inventing, stuckAt } from '../../../support/chain/providers.ts';
import { type Behaviour, forwardTo, type RpcProxy, startProxy } from '../../../support/chain/rpc-proxy.ts';
import { startTestChain, type TestChain } from '../../../support/chain/test-chain.ts';

const FINALITY = 64;
const OTHER = { appId: filled(0xb2, 20), image: filled(6), kms: filled(0xef) };
/** No change below is about this machine, except for that of the root. */
const BYSTANDER: BootInfo = {
  ...MACHINE,
  appId: OTHER.appId.slice(2),
  osImageHash: OTHER.image.slice(2),
  mrAggregated: OTHER.kms.slice(2),
};
const UNDECIDED = 'BACKEND_CHAIN_UNAVAILABLE';
const REFUSED = 'NOT_REGISTERED';

let node: TestChain;
let honest: ReturnType<typeof forwardTo>;
let proxies: RpcProxy[];
let snapshot: string;
/** The last block before the contract existed, before the applications did, and before the change. */
const blocks = { empty: 0, withoutApps: 0, before: 0 };

const head = async (): Promise<number> => Number(await node.chain.rpc('eth_blockNumber'));
const mine = (count: number) => node.chain.rpc('anvil_mine', count);
const list = (verb: string, name: string, epoch: bigint, value: Hex) =>
  node.chain.send(node.kms, `${verb}${name}AtEpochs(uint256,uint256,bytes32)`, epoch, epoch, value);

beforeAll(async () => {
  node = await startTestChain();
  honest = forwardTo(node.chain.url);
  proxies = await Promise.all([honest, honest, honest].map(startProxy));
  for (const epoch of [0n, 1n]) {
    await addRoot(node, Number(epoch));
    for (const image of [OS_IMAGE, OTHER.image]) await list('add', 'OsImageHash', epoch, image);
    for (const kms of [MEASUREMENT, OTHER.kms]) await list('add', 'KmsAggregatedMr', epoch, kms);
    await list('add', 'KmsDevice', epoch, DEVICE);
  }
  blocks.withoutApps = await head();
  for (const appId of [APP_ID, OTHER.appId]) await node.chain.placeApp(node.kms, appId, COMPOSE);
  await node.chain.send(APP_ID, 'addComposeHashAtEpoch(uint256,bytes32)', 1n, COMPOSE);
  await mine(FINALITY);
  blocks.before = await head();
  snapshot = await node.chain.rpc('evm_snapshot');
}, 60_000);
afterAll(() => node.stop().then(() => proxies.forEach((proxy) => proxy.stop())));

async function startOver(): Promise<void> {
  await node.chain.rpc('evm_revert', snapshot);
  snapshot = await node.chain.rpc('evm_snapshot');
}

/** A fresh replica. The three providers take their places in turn. */
let turn = 0;
function replicaBehind(...behaviours: Behaviour[]) {
  turn++;
  proxies.forEach((proxy, index) => (proxy.behaviour = behaviours[(index + turn) % 3] as Behaviour));
  return steppedPolicy({ ...node.settings, block_tag: undefined, rpc_urls: proxies.map(({ url }) => url) });
}

const outcomeOf = (answer: Promise<unknown>): Promise<unknown> => answer.catch((error: PolicyError) => error.code);
const epochsFor = (policy: AppAuthorizer, info: BootInfo): Promise<string> =>
  policy.authorizeApp(info, 'app_get_key').then(({ epochs }) => `${epochs?.rootEpoch}/${epochs?.appEpoch}`);

interface Change {
  readonly make: () => Promise<unknown>;
  /** A change of epochs applies once it is final, and a revocation at once. */
  readonly waits?: true;
  /** Each question that it changes, with the answer afterwards. */
  readonly asked: readonly (readonly [(policy: AppAuthorizer) => Promise<unknown>, unknown])[];
  /** The bystander's epochs change too. */
  readonly isForAll?: true;
}

const key = (policy: AppAuthorizer) => epochsFor(policy, MACHINE);
const serving = (policy: AppAuthorizer) => policy.authorizeKms(MACHINE, 'kms_serve').then(() => 'allowed');
const CHANGES: Record<string, Change> = {
  'a revoked version': {
    make: () => node.chain.send(APP_ID, 'removeComposeHashAtEpoch(uint256,bytes32)', 0n, COMPOSE),
    asked: [[key, REFUSED]],
  },
  'a revoked device': {
    make: () => node.chain.send(APP_ID, 'setAllowAnyDevice(bool)', false),
    asked: [[key, REFUSED]],
  },
  'a revoked image': {
    make: () => list('remove', 'OsImageHash', 0n, OS_IMAGE),
    asked: [
      [key, REFUSED],
      [serving, REFUSED],
    ],
  },
  'a revoked KMS': { make: () => list('remove', 'KmsAggregatedMr', 0n, MEASUREMENT), asked: [[serving, REFUSED]] },
  'a retired app epoch': {
    make: () => node.chain.send(APP_ID, 'advanceAppEpoch(uint256)', 0n),
    waits: true,
    asked: [
      [key, '0/1'],
      [(policy) => policy.appEpoch(MACHINE.appId, 'peer'), 1],
    ],
  },
  'a retired root': {
    make: () => activateRoot(node, 1),
    waits: true,
    isForAll: true,
    asked: [
      [key, '1/0'],
      [(policy) => policy.currentRoot().then((root) => root?.rootEpoch), 1],
      [(policy) => policy.info().then(({ rootEpoch }) => rootEpoch), 1],
    ],
  },
};

/** With whether the provider still knows the bystander. */
const FAULTS: Record<string, () => readonly [Behaviour, boolean]> = {
  'is stuck just before it': () => [stuckAt(honest, blocks.before, blocks.before - FINALITY), true],
  'is stuck before the applications existed': () => [stuckAt(honest, blocks.withoutApps, blocks.withoutApps), false],
  'is stuck before the contract existed': () => [stuckAt(honest, blocks.empty, blocks.empty), false],
  'has its `finalized` stuck just before it': () => [stuckAt(honest, null, blocks.before), true],
  'has its `finalized` stuck before the applications existed': () => [stuckAt(honest, null, blocks.withoutApps), false],
  'has only its `latest` stuck': () => [stuckAt(honest, blocks.before, null), true],
  'passes an old state off as a newer block': () => [inventing(stuckAt(honest, blocks.before, blocks.before)), true],
};

describe.each(Object.entries(CHANGES))('after %s', (_name, { make, waits, asked, isForAll }) => {
  beforeAll(async () => {
    await startOver();
    await make();
    await mine(waits ? FINALITY : 0);
  }, 60_000);

  it.each(Object.entries(FAULTS))('nobody gets the old answer when a provider %s', async (_fault, faulty) => {
    const [stuck, knowsBystander] = faulty();
    for (const third of ['slow', 'down'] as const) {
      const policy = replicaBehind(honest, stuck, third === 'slow' ? distant(honest, 15) : async () => 502)();
      const answers = asked.flatMap(([ask, expected]) =>
        [policy, policy.forAnybody].map(async (source) => {
          expect(third === 'slow' ? [expected] : [expected, UNDECIDED]).toContain(await outcomeOf(ask(source)));
        }),
      );
      await Promise.all(answers);
      const own = isForAll ? '1/0' : '0/0';
      const isDecided = third === 'slow' || (knowsBystander && !isForAll);
      expect(isDecided ? [own] : [own, UNDECIDED]).toContain(await outcomeOf(epochsFor(policy, BYSTANDER)));
    }
  });
});

describe('a revocation that one provider has not seen', () => {
  let stuck: Behaviour;
  beforeAll(async () => {
    await startOver();
    await CHANGES['a revoked version']?.make();
    stuck = stuckAt(honest, blocks.before, blocks.before - FINALITY);
  });

  it('waits for a silent third for as long as it takes, while other applications get their keys', async () => {
    let wake = (): void => undefined;
    const wakes = new Promise<void>((resolve) => (wake = resolve));
    onTestFinished(() => wake());
    const policy = replicaBehind(honest, stuck, (request) => wakes.then(() => honest(request)))();
    const revoked = outcomeOf(key(policy));
    expect(await epochsFor(policy, BYSTANDER)).toBe('0/0');
    expect(await Promise.race([revoked, delay(500, 'waiting')])).toBe('waiting');
    wake();
    expect(await revoked).toBe(REFUSED);
  });

  it('names the providers that differ, and the head of each that voted', async () => {
    const policy = replicaBehind(honest, stuck, async () => 502)();
    await expect(key(policy)).rejects.toThrow(/on the decision: http\S+ differs from http\S+; http\S+ HTTP status 502/);
    const { policyHeads = [], policyVersion } = await policy.authorizeApp(BYSTANDER, 'app_get_key');
    const expected = [stuck, honest].map(async (behaviour, later) => {
      const block = blocks.before + later;
      const { hash } = await node.chain.rpc<{ hash: string }>('eth_getBlockByNumber', `0x${block.toString(16)}`, false);
      const { origin } = new URL(proxies.find((proxy) => proxy.behaviour === behaviour)?.url ?? '');
      return { endpoint: origin, block, hash: hash.slice(2) };
    });
    expect(policyHeads).toEqual(await Promise.all(expected));
    expect(policyVersion).toBe(policyHeads[0]?.hash);
  });

  it('gives the reason of the newer block, and calls nothing unknown that only an old block lacks', async () => {
    const policy = replicaBehind(honest, stuckAt(honest, blocks.withoutApps, blocks.withoutApps), async () => 502)();
    await expect(key(policy)).rejects.toThrow('Compose hash');
    expect(await outcomeOf(policy.appEpoch(MACHINE.appId, 'peer'))).toBe(UNDECIDED);
    expect(await outcomeOf(policy.appEpoch('12'.repeat(20), 'peer'))).toBe(REFUSED);
  });

  it('asks again when it reaches the second provider a moment later', async () => {
    let heads = 0;
    const late: Behaviour = (request) => (request.params[0] === 'latest' && heads++ === 0 ? stuck : honest)(request);
    expect(await outcomeOf(key(replicaBehind(honest, late, async () => 502)()))).toBe(REFUSED);
  });

  it('is not hidden by what the replica has read before', async () => {
    const later = replicaBehind(stuck, stuck, stuck);
    expect([await key(later()), await key(later(0).forAnybody)]).toEqual(['0/0', '0/0']);
    [honest, stuck, async () => 502].forEach((behaviour, at) => ((proxies[at] as RpcProxy).behaviour = behaviour));
    expect(await outcomeOf(key(later()))).toBe(UNDECIDED);
    expect(await outcomeOf(key(later(30).forAnybody))).toBe(UNDECIDED);
  });
});

it('takes neither a lower minimum nor an earlier `kmsInfo` from a provider that is stuck', async () => {
  await startOver();
  const minimum = [{ cpuid: '00a00f11', bootloader: 1, tee: 0, snp: 9, microcode: 1 }];
  await node.chain.send(node.kms, 'setSevSnpTcbRequirements(string)', JSON.stringify(minimum));
  await activateRoot(node, 1);
  const stuck = stuckAt(honest, blocks.before, blocks.before);
  const answers = async (third: Behaviour) => {
    const policy = replicaBehind(honest, stuck, third)();
    return Promise.all([policy.sevSnpTcbRequirements(), policy.publishedRoot()].map(outcomeOf));
  };
  expect(await answers(async () => 502)).toEqual([UNDECIDED, UNDECIDED]);
  expect(await answers(distant(honest, 15))).toEqual([minimum, { k256: '01'.repeat(33), ca: '01'.repeat(91) }]);
});
