// The part `policy`: edits of a policy file with many applications, and the policy service that takes them up.
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { opened } from '../../src/cli/dev/responses.ts';
import { print } from '../rpc/comparisons.ts';
import { cpuDuring, inRounds } from '../rpc/rounds.ts';
import { type Bench, type Draws, scaled } from './bench.ts';
import type { Cost } from './command.ts';
import { commandRounds, costOfDstack, GROWTH, printGrowth, scheduleOfCommands } from './command-rounds.ts';

/** Of the CPU and of the memory that the other version needs. */
const MAX_SHARE = 0.5;
const MAX_REVOKE_TO_LIST = 3;

interface Policy {
  readonly text: string;
  /** One of its applications, and a version of that. */
  readonly appId: string;
  readonly version: string;
}

interface Edit {
  readonly name: string;
  readonly options: (policy: Policy) => readonly string[];
  readonly maxShare: number | null;
}

type Policies = Readonly<Record<'small' | 'large', Policy>>;

const hexOf = (draws: Draws, bytes: number): string => draws.bytes(bytes).toString('hex');

export async function bench(inputs: Bench): Promise<void> {
  const { draws, against } = inputs;
  const few = scaled(inputs, 1_000);
  const policies = { small: drawPolicy(draws, few), large: drawPolicy(draws, GROWTH * few) };
  const megabytes = (policies.large.text.length / 1e6).toFixed(1);
  process.stdout.write(`Small is ${few} applications, and large is ${GROWTH * few} in ${megabytes} MB.\n`);
  if (against === null) process.stdout.write('Nothing was compared with another version: give --against.\n');
  const next = hexOf(draws, 32);
  const edits: readonly Edit[] = [
    { name: 'allow', options: ({ appId }) => ['--app-id', appId, '--compose-hash', next], maxShare: MAX_SHARE },
    { name: 'revoke', options: ({ version }) => ['--compose-hash', version], maxShare: MAX_SHARE },
    { name: 'stay', options: () => [], maxShare: null },
  ];
  for (const edit of edits) await benchEdit(inputs, policies, edit);
  await benchLongList(inputs);
  await benchService(inputs, policies);
}

/** One application has a long list of versions, and loses one from its middle. */
async function benchLongList(inputs: Bench): Promise<void> {
  const { directory, installed, draws } = inputs;
  const composeHashes = Array.from({ length: scaled(inputs, 60_000) }, () => hexOf(draws, 32));
  const [appId, version] = [hexOf(draws, 20), composeHashes[composeHashes.length >> 1] ?? ''];
  const json = {
    revision: 1,
    osImages: [hexOf(draws, 32)],
    apps: { [appId]: { composeHashes, allowAnyDevice: true } },
  };
  const policy = { text: `${JSON.stringify(json, null, 2)}\n`, appId, version };
  const run = (path: string, ...args: string[]): Promise<Cost> =>
    costOfDstack(installed, ['policy', ...args, '--policy', path], directory);
  const revoke = async (): Promise<Cost> => {
    const path = saved(inputs, policy);
    const cost = await run(path, 'revoke', '--compose-hash', version);
    if (readFileSync(path, 'utf8').includes(version)) throw new Error('policy revoke has left the version');
    return cost;
  };
  const { cpu } = await commandRounds(
    { revoke, list: () => run(saved(inputs, policy), 'list') },
    scheduleOfCommands(inputs),
  );
  print({
    name: 'policy revoke in a long list : policy list',
    value: cpu.ratio('revoke', 'list'),
    atMost: MAX_REVOKE_TO_LIST,
    detail: `${cpu.median('revoke').toFixed(0)} : ${cpu.median('list').toFixed(0)} ms of CPU, ${composeHashes.length} entries`,
  });
}

/** It has a revision, and a rotation has registered its next root. An application has up to three versions. */
function drawPolicy(draws: Draws, count: number): Policy {
  const hash = (): string => hexOf(draws, 32);
  const [appId, version] = [hexOf(draws, 20), hash()];
  const entryOf = (composeHashes: readonly string[]): object => ({ composeHashes, allowAnyDevice: true });
  const others = Array.from({ length: count - 1 }, () => [
    hexOf(draws, 20),
    entryOf(Array.from({ length: draws.between(1, 3) }, hash)),
  ]);
  const apps = Object.fromEntries(others.toSpliced(draws.between(0, others.length), 0, [appId, entryOf([version])]));
  const rootEpochs = Array.from({ length: 2 }, () => ({ caPubkey: hash(), k256Pubkey: `02${hash()}` }));
  const text = `${JSON.stringify({ revision: 1, osImages: [hash()], rootEpochs, apps }, null, 2)}\n`;
  return { text, appId, version };
}

/** @returns the path, in a new folder */
function saved({ directory }: Bench, { text }: Policy): string {
  const path = join(mkdtempSync(join(directory, 'policy-')), 'policy.json');
  writeFileSync(path, text);
  return path;
}

async function benchEdit(inputs: Bench, { small, large }: Policies, edit: Edit): Promise<void> {
  const { directory, installed, against } = inputs;
  const name = `policy ${edit.name}`;
  const results = new Map<Policy, string>();
  const side = (version: string, policy: Policy) => async (): Promise<Cost> => {
    const path = saved(inputs, policy);
    const args = ['policy', edit.name, '--policy', path, ...edit.options(policy)];
    const cost = await costOfDstack(version, args, directory);
    const text = readFileSync(path, 'utf8');
    if (text === policy.text) throw new Error(`${name} has changed nothing`);
    if (text !== (results.get(policy) ?? text)) throw new Error(`two runs of ${name} have written different files`);
    results.set(policy, text);
    return cost;
  };
  const { cpu, peakMiB } = await commandRounds<string>(
    {
      small: side(installed, small),
      large: side(installed, large),
      ...(against !== null && { other: side(against, large) }),
    },
    scheduleOfCommands(inputs),
  );
  printGrowth(name, cpu);
  const ours = peakMiB('large');
  if (against === null) return print({ name: `${name}, large, MiB`, value: ours, atMost: null, detail: '', digits: 0 });
  print({
    name: `${name}, large : other version, CPU`,
    value: cpu.ratio('large', 'other'),
    atMost: edit.maxShare,
    detail: `${cpu.median('large').toFixed(0)} : ${cpu.median('other').toFixed(0)} ms`,
  });
  print({
    name: `${name}, large : other version, memory`,
    value: ours / peakMiB('other'),
    atMost: edit.maxShare,
    detail: `${ours.toFixed(0)} : ${peakMiB('other').toFixed(0)} MiB`,
  });
}

async function benchService(inputs: Bench, { small, large }: Policies): Promise<void> {
  const { installed, against } = inputs;
  const name = 'policy serve after an edit';
  const cpu = await inRounds<string>(
    {
      small: await editedService(inputs, installed, small),
      large: await editedService(inputs, installed, large),
      ...(against !== null && { other: await editedService(inputs, against, large) }),
    },
    scheduleOfCommands(inputs),
  );
  printGrowth(name, cpu);
  if (against === null) return;
  const detail = `${cpu.median('large').toFixed(0)} : ${cpu.median('other').toFixed(0)} ms of CPU`;
  print({ name: `${name}, large : other version`, value: cpu.ratio('large', 'other'), atMost: null, detail });
}

/** @returns a round, which allows a version, and measures the service until it has described the new policy as to a KMS */
async function editedService(inputs: Bench, version: string, policy: Policy): Promise<() => Promise<number>> {
  const { directory, installed, servers, draws } = inputs;
  const [path, address] = [saved(inputs, policy), { host: '127.0.0.1', port: await sparePort() }];
  const listen = `${address.host}:${address.port}`;
  const service = servers.dstack(version, ['policy', 'serve', '--policy', path, '--listen', listen]);
  await opened(service, address);
  const digests = new Set<unknown>();
  const describe = async (): Promise<void> => {
    const { policyDigest } = (await (await fetch(`http://${listen}/`)).json()) as { policyDigest?: string };
    if (policyDigest === undefined || digests.has(policyDigest)) throw new Error('the service shows no new policy');
    digests.add(policyDigest);
  };
  await describe();
  const allow = ['policy', 'allow', '--policy', path, '--app-id', policy.appId, '--compose-hash'];
  return () =>
    cpuDuring([service.pid], () => costOfDstack(installed, [...allow, hexOf(draws, 32)], directory).then(describe));
}
