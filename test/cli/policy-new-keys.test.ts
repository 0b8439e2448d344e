import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { allow } from '../../src/cli/policy/command.ts';
import { appEpoch, leaked, move, moveAll, stay } from '../../src/cli/policy/epochs.ts';
import { activateRoot } from '../../src/cli/policy/kms-and-roots.ts';
import { noteFirstSafeEpoch } from '../../src/cli/shared/fleet-folder/records.ts';
import { sha256 } from '../../src/lib/crypto/sha256.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { scratch } from '../support/native/addon.ts';

const APP = 'ab'.repeat(20);
const pinOf = (epoch: number): string => `a${epoch}`.repeat(91);
const ROOTS = [0, 1].map((epoch) => ({ caPubkey: pinOf(epoch), k256Pubkey: `02${`c${epoch}`.repeat(32)}` }));
const CONVERTS = { manifest_version: '3', requirements: { unsafe_allow_disk_migration: true } };
const [OLD_PIN, NEW_PIN] = [{ key_provider_id: pinOf(0) }, { key_provider_id: pinOf(1) }];
const NO_CONVERSION = 'lacks requirements.unsafe_allow_disk_migration';

/** A policy that allows these versions of one application, and the options that name their files. */
async function site(versions: readonly object[], entry: object = {}, currentRootEpoch = 0) {
  const folder = await scratch();
  let count = 0;
  const fileOf = (members: object): string => {
    const path = join(folder, `${count++}.json`);
    const base = { manifest_version: 2, name: 'web', runner: 'docker-compose', key_provider: 'kms' };
    writeFileSync(path, JSON.stringify({ ...base, ...members }));
    return path;
  };
  const compose = versions.map(fileOf);
  const composeHashes = compose.map((path) => hex(sha256(readFileSync(path))));
  const policy = join(folder, 'policy.json');
  const apps = { [APP]: { composeHashes, allowAnyDevice: true, ...entry } };
  writeFileSync(policy, JSON.stringify({ rootEpochs: ROOTS, currentRootEpoch, apps }));

  /** Returns the refusal, or else `written`. A refusal must leave the file as it was. */
  async function outcome(run: () => Promise<unknown>): Promise<string> {
    const before = readFileSync(policy, 'utf8');
    const refusal = await run().then(() => null, String);
    expect(readFileSync(policy, 'utf8') === before, String(refusal)).toBe(refusal !== null);
    return refusal ?? 'written';
  }
  return { folder, fileOf, outcome, options: { policy, json: true, appId: APP, compose } };
}

it.each<[string, object[], object, string]>([
  ['an ordinary version', [{}], {}, NO_CONVERSION],
  ['the same with a fresh disk', [{}], { freshDisk: true }, 'written'],
  ['the same with --reseal', [{}], { reseal: true }, NO_CONVERSION],
  ['a version that converts', [CONVERTS], {}, 'written'],
  ['the same without its file', [CONVERTS], { compose: [] }, 'is not known to open its old disk'],
  ['the same beside one that does not', [CONVERTS, {}], {}, NO_CONVERSION],
  ['the member in an older manifest', [{ ...CONVERTS, manifest_version: 2 }], {}, NO_CONVERSION],
  ['the member as text', [{ ...CONVERTS, requirements: { unsafe_allow_disk_migration: 'true' } }], {}, NO_CONVERSION],
  ['sealed secrets', [{ ...CONVERTS, allowed_envs: ['TOKEN'] }], {}, 'Add --reseal'],
  ['secrets that will be sealed again', [{ ...CONVERTS, allowed_envs: ['TOKEN'] }], { reseal: true }, 'written'],
  ['an ephemeral disk', [{ manifest_version: '3', requirements: { ephemeral_data_disk: true } }], {}, 'written'],
  ['another key provider', [{ key_provider: 'local' }], {}, 'written'],
  ['an application whose versions are revoked', [], {}, 'has no allowed version'],
  ['that application with a fresh disk', [], { freshDisk: true }, 'written'],
])('a new app epoch for %s', async (_, versions, more, expected) => {
  const { options, outcome } = await site(versions);
  expect(await outcome(() => appEpoch({ ...options, to: 1, ...more }))).toContain(expected);
});

it("takes another version's file for no proof, and needs none for an enclave", async () => {
  const { options, outcome, fileOf } = await site([{}]);
  expect(await outcome(() => appEpoch({ ...options, to: 1, compose: [fileOf(CONVERTS)] }))).toContain('is not known');
  const image = 'ee'.repeat(32);
  const enclave = await site([], { composeHashes: [image], osImages: [image] });
  expect(await enclave.outcome(() => appEpoch({ ...enclave.options, to: 1 }))).toBe('written');
});

it('activates a root once the application stays, and allows its new pin only with a choice for its disk', async () => {
  const { options, outcome, fileOf } = await site([OLD_PIN]);
  const activate = () => activateRoot({ ...options, rootEpoch: 1 });
  expect(await outcome(activate)).toMatch(/pins another root.*`dstack policy stay`, or add --fresh-disk/s);
  await stay(options);
  expect(await outcome(activate)).toBe('written');
  const allowing = (members: object, more = {}) => outcome(() => allow(fileOf(members), { ...options, ...more }));
  expect(await allowing(NEW_PIN)).toContain(NO_CONVERSION);
  expect(await allowing({ ...OLD_PIN, name: 'upgraded' })).toBe('written');
  expect(await allowing({ ...NEW_PIN, ...CONVERTS })).toBe('written');
  expect(await allowing(NEW_PIN, { freshDisk: true })).toBe('written');
});

it.for([
  ['move', move],
  ['move --all', moveAll],
  ['stay on the later root', (options: Parameters<typeof move>[0]) => stay({ ...options, rootEpoch: 1 })],
] as const)('%s waits until no allowed version needs the old root', async ([, command]) => {
  const outcomeFor = async (versions: object[], more = {}): Promise<string> => {
    const { options, outcome } = await site(versions, { rootEpoch: 0 }, 1);
    return outcome(() => command({ ...options, ...more }));
  };
  expect(await outcomeFor([{ ...OLD_PIN, ...CONVERTS }, NEW_PIN])).toContain('pins another root');
  expect(await outcomeFor([{}])).toContain(NO_CONVERSION);
  expect(await outcomeFor([NEW_PIN, CONVERTS])).toBe('written');
  expect(await outcomeFor([OLD_PIN], { freshDisk: true })).toContain('pins another root');
  expect(await outcomeFor([{}], { freshDisk: true })).toBe('written');
});

it('checks a move that takes effect at the next activation', async () => {
  const plain = await site([NEW_PIN], { rootEpoch: 0 });
  expect(await plain.outcome(() => move(plain.options))).toContain(NO_CONVERSION);
  const pinned = await site([OLD_PIN], { rootEpoch: 0 });
  expect(await pinned.outcome(() => move({ ...pinned.options, freshDisk: true }))).toContain('pins another root');
  const converting = await site([{ ...NEW_PIN, ...CONVERTS }], { rootEpoch: 0 });
  expect(await converting.outcome(() => move(converting.options))).toBe('written');
});

it('checks a version that is allowed between a move and the activation', async () => {
  const { options, outcome, fileOf } = await site([CONVERTS], { rootEpoch: 0 });
  await move(options);
  const allowing = (members: object, more = {}) => outcome(() => allow(fileOf(members), { ...options, ...more }));
  expect(await allowing({})).toContain(NO_CONVERSION);
  expect(await allowing({ ...OLD_PIN, ...CONVERTS })).toContain('pins another root');
  expect(await allowing(OLD_PIN, { freshDisk: true })).toContain('pins another root');
  expect(await allowing({ ...NEW_PIN, ...CONVERTS })).toBe('written');
  expect(await allowing(NEW_PIN, { freshDisk: true })).toBe('written');
  await stay(options);
  expect(await allowing({})).toBe('written');
});

it('checks a version with the new pin also when the earlier ones are revoked', async () => {
  const allowing = async (entry: object, more = {}): Promise<string> => {
    const { options, outcome, fileOf } = await site([], { rootEpoch: 0, ...entry }, 1);
    return outcome(() => allow(fileOf(NEW_PIN), { ...options, ...more }));
  };
  expect(await allowing({})).toContain(NO_CONVERSION);
  expect(await allowing({}, { freshDisk: true })).toBe('written');
  expect(await allowing({ currentAppEpoch: 1, leak: { appEpoch: 0, composeHashes: [] } })).toBe('written');
});

it('stops no step after a leak', async () => {
  const { folder, options, outcome, fileOf } = await site([OLD_PIN], { rootEpoch: 0 }, 1);
  await noteFirstSafeEpoch({ directory: folder }, 1);
  expect(await outcome(() => allow(fileOf(NEW_PIN), options))).toBe('written');
  expect(await outcome(() => moveAll(options))).toBe('written');
  expect(await outcome(() => leaked(options))).toBe('written');
});
