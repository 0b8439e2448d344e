import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { createBackup } from '../../../src/kms/backup/create-backup.js';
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
