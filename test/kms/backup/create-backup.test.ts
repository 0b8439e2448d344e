import { randomBytes } from 'node:crypto';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { expect, it } from 'vitest';
import { createBackup } from '../../../src/kms/backup/create-backup.js';
import { Keyring } from '../../../src/kms/keyring.js';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self-authorization.js';
import { rulesOf } from '../../support/kms/callers.js';
import { rootOf, servedOf } from '../../support/kms/held-roots.js';

const never = () => expect.unreachable();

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

it.each([
  [10_000, []],
  [10_001, [expect.stringContaining('not all app epochs and leaks fit')]],
])('a backup of %i applications warns only if its record is cut', async (count, warnings) => {
  const holder = async (name: string) => ({ name, recipient: await identityToRecipient(await generateIdentity()) });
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
