// Seeded sequences of one fleet under a Safe and a timelock, with killed commands and cancelled changes. The invariants
// of docs/design/fleet.md are held against the keys that the KMSs release. FLEET_RUNS and FLEET_SEED make another run.
import { createHash } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, vi } from 'vitest';
import { readChanges } from '../../../src/cli/fleet/folder/changes.js';
import { readMachines } from '../../../src/cli/fleet/folder/machines.js';
import { keccak } from '../../../src/kms/policy/chain/abi.js';
import { DELAY_SECONDS, startFleetOnChain } from '../../support/fleet/fleet-on-chain.js';
import { KEY } from '../../support/fleet/workloads.js';

vi.setConfig({ testTimeout: 600_000 });
const FIRST_SEED = Number(process.env['FLEET_SEED'] ?? 1);
const SEEDS = Array.from({ length: Number(process.env['FLEET_RUNS'] ?? 1) }, (_, at) => FIRST_SEED + at);
const STEPS = 10;

const fleet = await startFleetOnChain();
const { practice, node, governance, operator, workloads, files } = fleet;

/** `leaving` may get keys until its revocation has run. A version is `open` once the signers have overruled that. */
type Wish = 'allowed' | 'leaving' | 'barred' | 'open';
const wishes = new Map<string, Wish>();
const [replicas, running] = [['a', 'b'], new Set(['a', 'b'])];
const keys = new Set<string>();
const trace: string[] = [];
let [release, lastReplica] = [0, 0];

async function run(command: string): Promise<{ status: number | null; text: string }> {
  const result = await operator.start(command);
  trace.push(`$ ${command} -> ${result.status}`, result.text);
  return result;
}

/** The operator repeats a killed command. */
async function request(command: string, isKilled: boolean): Promise<{ status: number | null; text: string }> {
  if (isKilled) trace.push(`killed: ${(await operator.start(command, () => true)).text}`);
  return run(command);
}

const offered = (): number[] => files().flatMap((file) => /(\d+)\.json$/.exec(file)?.slice(1).map(Number) ?? []);

/** The Safe refuses a file that was sent before, or whose operation is cancelled. */
async function sign(number: number): Promise<void> {
  trace.push(`sign ${number}: ${await fleet.importFile(number).then(() => 'sent', String)}`);
}

async function getsKey(version: string, replica: string): Promise<boolean> {
  const answer = await workloads.key(version, replica);
  if (KEY.test(answer)) keys.add(answer);
  return KEY.test(answer);
}

const holders = (): string[] =>
  [...running].filter((name) => globSync(join(practice.directory, 'disks', name, '**/root-k256.key')).length > 0);

async function expectInvariants(): Promise<void> {
  const story = trace.join('\n');
  const serving = holders().filter((name) => readMachines(practice).some((one) => one.name === name));
  expect(serving.length, `copies of the root\n${story}`).toBeGreaterThanOrEqual(2);
  const known = [...readMachines(practice), ...readMachines(practice, 'retired')].map((one) => `${one.measurement}`);
  const topics = [keccak('EpochPolicyChanged(bytes32,bytes32,uint256,bool)'), keccak('kms-aggregated-mr')];
  const added = await node.chain.rpc<{ topics: string[] }[]>('eth_getLogs', { fromBlock: '0x0', topics });
  expect(added.length).toBeGreaterThanOrEqual(2);
  for (const event of added) expect(known, story).toContain(event.topics[2]?.slice(2));
  for (const [version, wish] of wishes) {
    const check = async () => (await Promise.all(serving.map((name) => getsKey(version, name)))).includes(true);
    if (wish === 'barred') await expect.poll(check, { message: `${version} is barred\n${story}` }).toBe(false);
    else if (await check())
      expect(await fleet.read(governance.timelock, 'getMinDelay()', 'uint256'), story).toBe(BigInt(DELAY_SECONDS));
  }
  expect(keys.size, 'one application, one key').toBeLessThanOrEqual(1);
}

async function allow(image: number, isKilled: boolean): Promise<void> {
  workloads.release('web', image);
  const { status, text } = await request('allow web', isKilled);
  if (status === 1) return void expect(text).toContain('is being revoked');
  expect([0, 4], text).toContain(status);
  const marker = `sha256:${String(image).repeat(64)}`;
  const [file] = globSync('apps/web/[0-9]*/app-compose.json', { cwd: practice.directory }).filter((one) =>
    readFileSync(join(practice.directory, one), 'utf8').includes(marker),
  );
  wishes.set(`web@${file?.split('/')[2]}`, 'allowed');
}

async function revoke(target: string, isKilled: boolean): Promise<void> {
  const { status, text } = await request(`revoke ${target}`, isKilled);
  if (status === 1) return void expect(text).toContain('was never allowed');
  expect([0, 4], text).toContain(status);
  for (const [version, wish] of wishes)
    if (wish !== 'barred' && [version, 'web'].includes(target))
      wishes.set(version, status === 0 ? 'barred' : 'leaving');
}

/** Cancels a change of versions that waits in the timelock. */
async function cancel(): Promise<void> {
  await run('apply');
  const record = readChanges(practice).findLast(({ fate, code }) => fate === 'scheduled' && code.endsWith('VERSIONS'));
  if (record === undefined) return;
  await fleet.cancel(record.number);
  trace.push(`cancel ${record.number}`);
  for (const edit of record.edits)
    for (const [version, wish] of wishes) {
      if ('number' in edit && version !== `web@${edit.number}`) continue;
      if (edit.kind !== 'allow-version' && wish === 'leaving') wishes.set(version, 'open');
      if (edit.kind === 'allow-version' && wish === 'allowed') wishes.set(version, 'barred');
    }
}

function replaceReplica(): void {
  const name = `r${++lastReplica}`;
  practice.addReplicas(name);
  practice.removeReplicas(String(replicas.shift()));
  replicas.push(name);
}

/** Does what `apply` waits for, until it succeeds. */
async function settle(): Promise<void> {
  for (let round = 0; (await run('apply')).status !== 0; round++) {
    expect(round, trace.join('\n')).toBeLessThan(15);
    const described = readMachines(practice).map(({ name }) => name);
    for (const name of described.filter((one) => !running.has(one))) {
      await practice.deploy(name);
      running.add(name);
    }
    if (offered().length === 0) await governance.passDelay().then(() => sleep(1_100));
    for (const number of offered()) await sign(number);
    await expectInvariants();
  }
  for (const name of running.difference(new Set(replicas))) {
    await practice.stop(name);
    running.delete(name);
  }
}

it('sets the fleet up', () => fleet.setUp());

it.each(SEEDS)('seed %i keeps the invariants, and its waits lead to a fleet at rest', async (seed) => {
  let draws = 0;
  const pick = <const T>(...choices: readonly T[]): T =>
    choices[createHash('sha256').update(`${seed} ${draws++}`).digest().readUInt32BE() % choices.length] as T;
  const isKilled = (): boolean => pick(true, false, false);
  const signAll = async (): Promise<void> => {
    for (const number of offered()) await sign(number);
  };
  const upgrade = (): Promise<void> => allow((++release % 9) + 1, isKilled());
  const before = lastReplica;
  for (let step = 0; step < STEPS; step++) {
    await pick<() => unknown>(
      upgrade,
      () => upgrade().then(signAll),
      () => allow((pick(release, Math.max(0, release - 1)) % 9) + 1, isKilled()),
      () => revoke(pick('web', ...wishes.keys()), isKilled()),
      () => revoke(pick('web', ...wishes.keys()), isKilled()).then(signAll),
      () => signAll().then(cancel),
      () => governance.passDelay().then(() => request('apply', isKilled()).then(signAll)),
      () => lastReplica === before && replaceReplica(),
    )();
    await expectInvariants();
  }
  await settle();
  for (const [version, wish] of wishes) {
    if (wish === 'leaving') wishes.set(version, 'barred');
    for (const name of wish === 'allowed' ? replicas : [])
      await expect.poll(() => getsKey(version, name), { message: `${version}\n${trace.join('\n')}` }).toBe(true);
  }
  await expectInvariants();
  const count = readChanges(practice).length;
  expect(await operator.run('apply')).not.toMatch(/^(Change|Writing|Joining|Backing|Retiring) /m);
  expect([readChanges(practice).length, files()]).toEqual([count, []]);
  await operator.run('status');
});
