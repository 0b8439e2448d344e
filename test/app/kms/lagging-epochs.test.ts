import * as fc from 'fast-check';
import { afterEach, expect, it, onTestFinished, vi } from 'vitest';
import { rollBackEpoch } from '../../../src/cli/kms/epochs.ts';
import { sealEnv } from '../../../src/client/seal-env.ts';
import { FileCalls } from '../../../src/kms/policy/webhook/file-calls.ts';
import { NOW } from '../../support/development-kms.ts';
import { stopAll } from '../../support/kms/replica.ts';
import { ID, LaggingFleet, type LagStep } from '../../support/model/lagging-fleet.ts';

const RUNS = Number(process.env['MODEL_RUNS'] ?? 3);
const SEED = Number(process.env['MODEL_SEED'] ?? 1);

afterEach(stopAll);

const step = (...names: LagStep[0][]) => fc.tuple(fc.constantFrom(...names), fc.nat(2), fc.nat(2));
const any = fc.oneof(
  step('release'),
  step('raise', 'mark', 'deliver', 'deliver', 'confirm'),
  step('kill', 'restart', 'restart', 'cut', 'mend', 'loseDisk'),
  step('check', 'check', 'wait'),
);
const some = (maxLength: number) => fc.array(any, { maxLength, size: 'max' });
const deliveries = fc.shuffledSubarray([0, 1, 2], { minLength: 1 }).map((all) => all.map((at) => ['deliver', at]));
const sequences = fc
  .tuple(some(6), fc.tuple(step('release'), step('mark')), some(12), deliveries, fc.tuple(step('check')), some(8))
  .map((parts) => parts.flat() as unknown as LagStep[]);

it('replicas with different policies keep every leak that they know of', { timeout: RUNS * 120_000 }, async () => {
  const seen = new Map<string, number>();
  const property = fc.property(fc.constantFrom('file', 'service'), sequences, async (kind, steps) => {
    const fleet = new LaggingFleet(kind, (event) => void seen.set(event, (seen.get(event) ?? 0) + 1));
    await fleet.start();
    await fleet.play(...steps);
    await fleet.recover();
  });
  const plugins = [fc.unbiased(), fc.afterEach(stopAll)];
  await fc.assert(property, { seed: SEED, numRuns: RUNS, plugins, endOnFailure: true });
  if (process.env['MODEL_RUNS'] !== undefined) process.stdout.write(`${JSON.stringify(Object.fromEntries(seen))}\n`);
  expect([...seen.keys()]).toEqual(expect.arrayContaining(['key', 'clean check']));
});

/** The first site after steps such as `mark 1, wait 0`. */
async function after(text: string) {
  const fleet = new LaggingFleet('file');
  await fleet.start();
  const steps = text.split(', ').map((one) => one.split(' ').map((word, at) => (at === 0 ? word : Number(word))));
  await fleet.play(...(steps as unknown as LagStep[]));
  return fleet.sites[0];
}

it('beside a silent peer, the check of a leak fails, and sealing warns', async () => {
  const site = await after('release 1, kill 1, mark 0, deliver 2, check 0');
  expect(await site.problems()).toEqual([expect.stringContaining('has not confirmed the leak')]);
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  const clock = vi.spyOn(Date, 'now').mockReturnValue(NOW * 1000);
  onTestFinished(() => [warn, clock].forEach((spy) => spy.mockRestore()));
  await sealEnv({}, { url: site.replica.url, root: (await site.replica.newest()).ca_pubkey, appId: ID });
  const text = expect.stringContaining('no leak covers app epoch 1');
  expect(warn).toHaveBeenCalledWith(text, { code: 'DSTACK_SILENT_REPLICA' });
}, 120_000);

it('the versions that a lost peer has shown stay barred after a restart', async () => {
  const site = await after('kill 2, release 1, mark 1, wait 0, kill 1, restart 0, deliver 0');
  expect([await site.release(0), await site.release(1)]).toEqual([null, expect.any(String)]);
}, 120_000);

it("a rollback drops a silent peer's leak only after a false alarm, and says so", async () => {
  const site = await after('raise 0, mark 1, wait 0, kill 1, check 0, deliver 0 2');
  const confirm = (falseAlarm: boolean) => rollBackEpoch(site.replica.call, { appId: ID, appEpoch: 0, falseAlarm });
  await expect(confirm(false)).rejects.toThrow('[LEAK_KNOWN_TO_PEER]');
  expect(await site.release(0)).toBeNull();
  expect((await confirm(true)).text).toContainEqual(expect.stringContaining('has forgotten the leak'));
  site.known.any = -1;
  expect(await site.release(0)).toEqual(expect.any(String));
}, 120_000);

it("the rollback of a replica's own mark leaves that of a silent peer", async () => {
  const site = await after('mark 1, deliver 0, check 0, kill 1, check 0, deliver 0 1');
  await rollBackEpoch(site.replica.call, { appId: ID, appEpoch: 0 });
  expect(await site.release(0)).toBeNull();
}, 120_000);

it("a mark in a peer's policy service spreads, although that peer has no callers and lists no peers", async () => {
  const fleet = new LaggingFleet('service');
  await fleet.start();
  fleet.sites[1].replica.core['audit'] = { peers: [] };
  await fleet.steps.restart(fleet.sites[1]);
  fleet.steps.mark(fleet.sites[1]);
  await expect.poll(() => fleet.sites[0].release(0), { timeout: 30_000, interval: 500 }).toBeNull();
}, 120_000);

it.each(['file', 'service'] as const)(
  'the check fails while the policy of the %s cannot be read',
  async (kind) => {
    const fleet = new LaggingFleet(kind);
    await fleet.start();
    const [site] = fleet.sites;
    const [whole, text] = [site.replica.policy, expect.stringContaining('the policy did not say which app epoch')];
    site.replica.policy = whole.slice(0, 50);
    await expect.poll(() => site.problems()).toEqual([text]);
    site.replica.policy = whole;
    await expect.poll(() => site.problems()).toEqual([]);
  },
  120_000,
);

it('a list of leaks that keeps failing is reported until it works, and stops no release', async () => {
  const list = vi.spyOn(FileCalls.prototype, 'nextLeakMarks').mockRejectedValue(new Error('returned 403'));
  onTestFinished(() => list.mockRestore());
  const fleet = new LaggingFleet('service');
  await fleet.start();
  const [site] = fleet.sites;
  const text = expect.stringMatching(/does not list its leaks.*returned 403/);
  await expect.poll(() => site.replica.complaints(), { timeout: 30_000 }).toContainEqual(text);
  expect((await site.replica.epochs()).notes).toContainEqual(text);
  expect(await site.release(0)).toEqual(expect.any(String));
  list.mockRestore();
  await expect.poll(() => site.replica.complaints(), { timeout: 30_000 }).not.toContainEqual(text);
}, 120_000);

it("a peer's lost log fails the check of a leak", async () => {
  const site = await after('release 1, mark 0, deliver 1, deliver 2, restart 1, check 0, loseDisk 1');
  expect(await site.problems()).toEqual([expect.stringContaining('a peer has lost audit records')]);
}, 120_000);

it.each([0, 1] as const)(
  'an address that leads to replica %i a second time confirms nothing',
  async (at) => {
    const fleet = new LaggingFleet('file');
    await fleet.start();
    const [site, , lost] = fleet.sites;
    lost.standIn = fleet.sites[at];
    await fleet.play(['mark', 0], ['deliver', 1], ['restart', 0]);
    expect(await site.problems()).toContainEqual(expect.stringContaining(`${lost.url} has not confirmed`));
    expect(await site.sealingKey()).toMatchObject({ uncompared: true });
  },
  120_000,
);
