import { randomBytes } from 'node:crypto';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { expect, it } from 'vitest';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { ageDecrypt } from '../../../src/kms/backup/age.ts';
import { authorizeRestore } from '../../../src/kms/backup/authorize-restore.ts';
import { type Backup, readBackup, writeBackup } from '../../../src/kms/backup/backup-file.ts';
import { type BackupRecord, createBackup } from '../../../src/kms/backup/create-backup.ts';
import { Restore } from '../../../src/kms/backup/restore.ts';
import { NOTHING_SERVED } from '../../../src/kms/epochs/served-epochs.ts';
import { sealBackup } from '../../../src/kms/backup/seal.ts';
import { encryptShare, restoreReportData } from '../../../src/kms/backup/share-transport.ts';
import { backupId, signBackup } from '../../../src/kms/backup/signatures.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { outcomeOf, rulesOf, tdx, verifierOf } from '../../support/kms/callers.ts';
import { hashOf, lettersOf, registryOf, rootOf, rootsOf } from '../../support/kms/held-roots.ts';

const holders = await Promise.all(
  ['a', 'b'].map(async (name) => {
    const identity = await generateX25519Identity();
    return { name, identity, recipient: await identityToRecipient(identity) };
  }),
);
const policy = { threshold: 2, holders: holders.map(({ name, recipient }) => ({ name, recipient })) };
const { tmpCaKey } = rootOf('A');
const seal = (letters: string) =>
  sealBackup({ tmpCaKey, roots: rootsOf(letters) }, policy, { random: randomBytes, now: 0 });
const machine = tdx();

/** A policy that refuses this KMS, which only matters with self-authorization. */
function rulesWith(registry: string | null, enforceSelfAuthorization = false) {
  const { rules } = rulesOf({ kms: 'no' });
  const roots = registry !== null && { currentRoot: async () => registryOf(registry) };
  const authorizer = { ...rules.authorizer, development: false, ...roots };
  return { ...rules, authorizer, evidence: machine, verifier: verifierOf(machine), enforceSelfAuthorization };
}

it.each([
  ['A', null, 'accepted'],
  ['AB', null, 'ServiceError INVALID_ARGUMENT'],
  ['AB', 'AB', 'accepted'],
  ['AX', 'A|B', 'accepted'],
  ['AX', 'AB', 'ServiceError INVALID_ARGUMENT'],
  ['A', 'AB', 'ServiceError INVALID_ARGUMENT'],
])('a backup of the roots %s, where %s are registered: %s', async (letters, registry, outcome) => {
  const backup = await seal(letters);
  expect(await outcomeOf(() => authorizeRestore(backup, rulesWith(registry)))).toBe(outcome);
});

it('a KMS that the policy refuses restores nothing', async () => {
  await expect(authorizeRestore(await seal('A'), rulesWith('A', true))).rejects.toThrow('not allowed to restore');
});

it('keeps backups apart, takes no unsigned one, and forgets shares and key once it has restored', async () => {
  const [backup, other, foreign] = [await seal('A'), await seal('A'), await seal('X')];
  const restored: string[] = [];
  const restore = new Restore({
    settings: new Map(),
    ...rulesWith(null),
    backup: policy,
    expectedRoots: backup.roots.map(({ k256Pubkey }) => k256Pubkey),
    domain: 'kms.example',
    onboarding: { made: null, restore: async ({ roots }, from) => void restored.push(lettersOf(roots), from.backupId) },
    log: SILENT,
  });
  const recipientNow = async () => (await restore.attestedKey(new Uint8Array(32))).recipient;
  let recipient = await recipientNow();
  const send = async (file: Backup, at: 0 | 1, padding = '') => {
    const share = await ageDecrypt(holders[at] as (typeof holders)[0], file.holders[at]?.share ?? '');
    const message = await encryptShare(recipient, { share: share ?? new Uint8Array(), domain: padding });
    return restore.submit(writeBackup(file), message);
  };
  await expect(send(foreign, 0)).rejects.toThrow('the backup is of root');
  await expect(send(backup, 0, 'x'.repeat(4096))).rejects.toThrow('damaged in transit');
  await send(backup, 0);
  expect(await send(other, 1)).toEqual({ holders: ['b'], otherHolders: ['a'], restored: false });
  expect(await send(backup, 1)).toEqual({ holders: ['a', 'b'], otherHolders: [], restored: true });
  expect(restored).toEqual(['A', backupId(backup)]);
  await expect(send(backup, 0)).rejects.toThrow('encrypted for another KMS process');
  recipient = await recipientNow();
  expect(await send(backup, 0)).toMatchObject({ holders: ['a'], restored: false });
});

it('holds the shares of 256 holders, each of whom can still replace their own', async () => {
  const expectedRoots = [hex(rootOf('A').k256.publicKey)];
  const onboarding = { made: null, restore: () => expect.unreachable() };
  const restore = new Restore({
    settings: new Map(),
    ...rulesWith(null),
    backup: policy,
    expectedRoots,
    domain: 'kms.example',
    onboarding,
    log: SILENT,
  });
  const { recipient } = await restore.attestedKey(new Uint8Array(32));
  // A thief with a leaked root can sign a backup that names any holders.
  const [backup, key] = [await seal('A'), new Uint8Array(33)];
  const message = await encryptShare(recipient, { share: key, domain: '' });
  const send = async (number: number) => {
    const others = backup.holders.map((holder) => ({ ...holder, recipient: `${number}`, shareHash: hex(sha256(key)) }));
    const forged = signBackup({ ...backup, version: 1, holders: others }, [rootOf('A').k256]);
    return restore.submit(writeBackup(forged), message);
  };
  for (let number = 0; number < 256; number++) await send(number);
  await expect(send(256)).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' });
  expect((await send(0)).otherHolders).toHaveLength(255);
});

it('a KMS that has keys makes no restore key, and reads no backup', async () => {
  const onboarding = { made: {}, restore: () => expect.unreachable() };
  const restore = new Restore({
    settings: new Map(),
    ...rulesWith(null),
    backup: policy,
    expectedRoots: [],
    domain: '',
    onboarding,
    log: SILENT,
  });
  await expect(restore.attestedKey(new Uint8Array(32))).rejects.toThrow('already has root keys');
  await expect(restore.submit('', '')).rejects.toThrow('already has root keys');
});

it('the evidence for a restore key covers the key and a challenge of 32 bytes', () => {
  const [one, other] = [new Uint8Array(32), new Uint8Array(32).fill(1)];
  expect(restoreReportData(one, 'a')).not.toEqual(restoreReportData(one, 'b'));
  expect(restoreReportData(one, 'a')).not.toEqual(restoreReportData(other, 'a'));
  expect(() => restoreReportData(one.subarray(1), 'a')).toThrow('must be 32 bytes');
});

it('a backup is recorded with its roots, and none is made under a development policy or of too many', async () => {
  const records: BackupRecord[] = [];
  const create = (keyring: Keyring, rules: Parameters<typeof createBackup>[1]['rules']) =>
    createBackup('admin', {
      backup: policy,
      self: NO_SELF_AUTHORIZATION,
      rules,
      served: { record: NOTHING_SERVED },
      domain: '',
      fleet: { judgeBackup: async () => ({ problems: [], warnings: [] }), settingsDigest: new Uint8Array() },
      rotation: { rootsToBackUp: async () => ({ keyring, problems: [] }) },
      tmpCaKey,
      audit: { appendBackup: async (_peer, record) => void records.push(record) },
      random: randomBytes,
      clock: () => 0,
    });
  const keyring = new Keyring(rootsOf('AB'), 0);
  await expect(create(keyring, rulesOf({}).rules)).rejects.toThrow('development policy');
  await expect(create(new Keyring(rootsOf('A'.repeat(1025)), 0), rulesWith(null))).rejects.toThrow('at most 1024');
  const id = backupId(readBackup((await create(keyring, rulesWith(null))).backup));
  expect(records).toEqual([{ id, latestRootEpoch: 1, latestRootEpochHash: hashOf('AB'), ...policy }]);
});
