import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, type TestContext } from 'vitest';
import { PostgresServer } from '../../bench/postgres-server.ts';
import { markLeaked, setAppEpoch } from '../../src/cli/policy/changes.ts';
import { editPolicy } from '../../src/cli/policy/edit.ts';
import { pastOfApp, readPast, versionsBeforeRoot, versionsEverOf } from '../../src/cli/policy/past.ts';
import { policyCommand, version } from '../support/policy-database.ts';
import { requirePostgres } from '../support/postgres.ts';

const APP = 'aa'.repeat(20);
const ENTRY = ['apps', APP];
const FIRST = {
  rootEpochs: [{ caPubkey: 'aa', k256Pubkey: 'bb' }],
  apps: { [APP]: { composeHashes: [`0x${'AB'.repeat(32)}`], allowAnyDevice: true } },
};

/** A database with this first revision, and a folder whose fleet.toml names it. */
async function databaseWith(context: TestContext, first: object) {
  requirePostgres(context);
  const server = await PostgresServer.start();
  const cwd = mkdtempSync(join(tmpdir(), 'past-'));
  onTestFinished(async () => {
    rmSync(cwd, { recursive: true });
    await server.remove();
  });
  writeFileSync(join(cwd, 'fleet.toml'), `policy = "${server.url()}"`);
  writeFileSync(join(cwd, 'first.json'), JSON.stringify(first));
  const policy = (words: string, expected = 0) => policyCommand(words, { cwd }, expected);
  await policy('import first.json');
  return { cwd, policy, place: server.url() };
}

it('finds the versions of all revisions, and knows when revisions are missing', async (context) => {
  // With these, the history fills more than one page.
  const osImages = Array.from({ length: 6000 }, (_, index) => index.toString(16).padStart(64, 'c'));
  const { policy, place } = await databaseWith(context, { ...FIRST, osImages });
  const numbers = Array.from({ length: 12 }, (_, index) => index + 1);
  for (const number of numbers)
    await editPolicy(place, (edited) => edited.set([...ENTRY, 'composeHashes'], [version(number)]));
  await editPolicy(place, (edited) => edited.set(ENTRY, undefined));
  const past = await readPast(place);
  expect(versionsBeforeRoot(past, 1).toSorted()).toEqual([...numbers.map(version), 'ab'.repeat(32)]);
  expect(past?.isWhole).toBe(true);
  await policy('renumber --after 20');
  expect((await readPast(place))?.isWhole).toBe(false);
}, 60_000);

it('`leaked` blocks revoked versions, and passes over an app epoch that was taken back', async (context) => {
  const kms = { mrAggregated: [version(9)], allowAnyDevice: true };
  const { cwd, policy, place } = await databaseWith(context, { ...FIRST, kms });
  await editPolicy(place, (edited) => markLeaked(edited, APP, 1, [version(1)]));
  await editPolicy(place, (edited) => {
    edited.set([...ENTRY, 'composeHashes'], [version(2)]);
    setAppEpoch(edited, APP, 2);
  });
  await editPolicy(place, (edited) => edited.set(ENTRY, { allowAnyDevice: true }));
  const past = await readPast(place);
  expect(past?.isWhole, 'a KMS has served the file before its import').toBe(false);
  expect(versionsEverOf(pastOfApp(past, APP))).toHaveLength(3);

  expect(await policy(`leaked --app-id ${APP} --to 2`, 1)).toContain('give --to 3');
  await policy(`leaked --app-id ${APP}`);
  await policy('export -o now.json');
  const { currentAppEpoch, leak } = JSON.parse(readFileSync(join(cwd, 'now.json'), 'utf8')).apps[APP];
  expect([currentAppEpoch, leak.composeHashes.toSorted()]).toEqual([3, [version(1), version(2), 'ab'.repeat(32)]]);
}, 60_000);

it('leaves it to the audit logs whether a version had leaked keys, if only a repair has marked them', async (context) => {
  const { policy, place } = await databaseWith(context, FIRST);
  const [old, fromOutage, missed] = ['ab'.repeat(32), version(1), version(2)];
  const setEntry = (allowed: string[], currentAppEpoch: number, blocked: string[]) => {
    const leak = currentAppEpoch === 0 ? undefined : { appEpoch: currentAppEpoch - 1, composeHashes: blocked };
    const entry = { composeHashes: allowed, allowAnyDevice: true, currentAppEpoch, leak };
    return editPolicy(place, (edited) => edited.set(ENTRY, entry));
  };
  const factsOf = async (hash: string) => {
    const { lowestAppEpoch, repairedAt } = pastOfApp(await readPast(place), APP).versions.get(hash) ?? {};
    return { lowestAppEpoch, isRepaired: Number(repairedAt) > 0 };
  };
  await setEntry([old, fromOutage], 0, []);
  await setEntry([fromOutage], 1, [old]);
  expect(await factsOf(fromOutage), 'an ordinary record has missed it').toEqual({
    lowestAppEpoch: 0,
    isRepaired: false,
  });
  await policy('renumber --after 20');
  expect(await factsOf(fromOutage)).toEqual({ lowestAppEpoch: 1, isRepaired: true });
  expect(await factsOf(old), 'it is blocked').toEqual({ lowestAppEpoch: 0, isRepaired: false });

  // That repair excuses no later record, and a later repair excuses no earlier one.
  await setEntry([missed], 1, [old]);
  await setEntry([missed], 2, [old]);
  await setEntry([], 2, [old]);
  await policy('renumber --after 40');
  expect(await factsOf(missed)).toEqual({ lowestAppEpoch: 1, isRepaired: false });
}, 60_000);

it('takes a repeated revocation for a success, and a mistyped one for a failure', async (context) => {
  const { policy } = await databaseWith(context, FIRST);
  const revoke = `revoke --compose-hash ${'ab'.repeat(32)}`;
  await policy(revoke);
  expect(await policy(revoke)).toContain('says this already');
  expect(await policy(`${revoke} --app-id ${'bb'.repeat(20)}`, 1)).toContain('does not allow');
  expect(await policy('history --from 3', 1)).toContain('its newest is 2');
}, 60_000);
