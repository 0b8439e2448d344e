import { randomBytes } from 'node:crypto';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { describe, expect, it } from 'vitest';
import { MAX_BACKUP_EPOCHS } from '../../../src/kms/backup/backup-file.ts';
import { type BackupDependencies, createBackup } from '../../../src/kms/backup/create-backup.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.ts';
import { rulesOf } from '../../support/kms/callers.ts';
import { hashOf, rootOf, rootsOf, servedOf } from '../../support/kms/held-roots.ts';

const never = () => expect.unreachable();
const holder = async (name: string) => ({ name, recipient: await identityToRecipient(await generateIdentity()) });

it('a development policy gets no backup, and no root is read for it', async () => {
  const { rules } = rulesOf({});
  const backup = createBackup('', {
    backup: { threshold: 2, holders: [] },
    self: NO_SELF_AUTHORIZATION,
    rules: { ...rules, authorizer: { ...rules.authorizer, development: true } },
    rotation: { rootsToBackUp: never },
    fleet: { judgeBackup: never, settingsDigest: new Uint8Array() },
    served: servedOf('A').served,
    domain: '',
    tmpCaKey: rootOf('A').tmpCaKey,
    audit: { appendBackup: never },
    random: randomBytes,
    clock: () => 0,
  });
  await expect(backup).rejects.toThrow('exports no root keys');
});

describe('under another policy', async () => {
  const { rules } = rulesOf({});
  const usual: BackupDependencies = {
    backup: { threshold: 2, holders: [await holder('a'), await holder('b')] },
    self: NO_SELF_AUTHORIZATION,
    rules: { ...rules, authorizer: { ...rules.authorizer, development: false } },
    rotation: { rootsToBackUp: async () => ({ keyring: new Keyring(rootsOf('AB'), 0), problems: ['of a root'] }) },
    fleet: {
      judgeBackup: async () => ({ problems: ['of a peer'], warnings: ['a peer is away'] }),
      settingsDigest: new Uint8Array(9),
    },
    served: servedOf('A').served,
    domain: '',
    tmpCaKey: rootOf('A').tmpCaKey,
    audit: { appendBackup: async () => undefined },
    random: randomBytes,
    clock: () => 1,
  };
  const refuse = (): Promise<never> => Promise.reject(new Error('refused'));

  it('a backup has a record of its roots and holders, and comes with the problems', async () => {
    const records: unknown[] = [];
    const audit = { appendBackup: async (...record: unknown[]) => void records.push(record) };
    const made = await createBackup('peer', { ...usual, audit });
    expect(made).toMatchObject({ problems: ['of a root', 'of a peer'], warnings: ['a peer is away'] });
    expect(records).toMatchObject([
      ['peer', { latestRootEpoch: 1, latestRootEpochHash: hashOf('AB'), ...usual.backup }],
    ]);
  });

  it.each<[string, Partial<BackupDependencies>, string]>([
    ['core.backup', { backup: null }, 'backups are off'],
    ['the consent of the policy', { self: { ...NO_SELF_AUTHORIZATION, check: refuse } }, 'refused'],
    ['a record', { audit: { appendBackup: refuse } }, 'refused'],
  ])('there is no backup without %s', async (_, changes, reason) => {
    await expect(createBackup('', { ...usual, ...changes })).rejects.toThrow(reason);
  });

  it.each([
    [MAX_BACKUP_EPOCHS, 'sealing has begun'],
    [MAX_BACKUP_EPOCHS + 1, 'a backup holds at most'],
  ])('with %i roots, %s', async (length, outcome) => {
    const keyring = { epochs: Array.from({ length }) } as unknown as Keyring;
    const rotation = { rootsToBackUp: async () => ({ keyring, problems: [] }) };
    const clock = () => expect.unreachable('sealing has begun');
    await expect(createBackup('', { ...usual, rotation, clock })).rejects.toThrow(outcome);
  });
});

it.each([
  [10_000, []],
  [10_001, [expect.stringContaining('not all app epochs and leaks fit')]],
])('a backup of %i applications warns only if its record is cut', async (count, warnings) => {
  const ids = Array.from({ length: count }, (_, app) => app.toString(16).padStart(40, '0'));
  const { rules } = rulesOf({});
  const made = await createBackup('', {
    backup: { threshold: 2, holders: [await holder('a'), await holder('b')] },
    self: NO_SELF_AUTHORIZATION,
    rules: { ...rules, authorizer: { ...rules.authorizer, development: false } },
    rotation: { rootsToBackUp: async () => ({ keyring: new Keyring([rootOf('A')], 0), problems: [] }) },
    fleet: { judgeBackup: async () => ({ problems: [], warnings: [] }), settingsDigest: new Uint8Array(9) },
    served: servedOf('A', Object.fromEntries(ids.map((id) => [id, 1]))).served,
    domain: '',
    tmpCaKey: rootOf('A').tmpCaKey,
    audit: { appendBackup: async () => undefined },
    random: randomBytes,
    clock: () => 1,
  });
  expect(made.warnings).toEqual(warnings);
});
