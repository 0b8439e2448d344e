import { readBackup, writeBackup } from '../../src/kms/backup/backup-file.ts';
import { backupId, verifyBackup } from '../../src/kms/backup/signatures.ts';
import { check, type Target } from '../engine/target.ts';

/** Of `seed-version-1`, the only signed input. */
const SIGNED = '2c9e80f4f13c90b45dd10a3e92cc4dc665cb004400298a56cd237bb345e1fd58';

/** Backup files, which unauthenticated clients send to Onboard. */
export const target: Target = {
  maxLength: 1 << 14,
  refusals: new Set(['FORMAT_INVALID']),
  dictionary: ['"threshold":', '"holders":', '"roots":', '[]', 'null', '-0', '1e400', '\\ud800'].map((text) =>
    Buffer.from(text),
  ),
  mutators: [],
  run: (input) => {
    const backup = readBackup(input);
    check(backupId(readBackup(writeBackup(backup))) === backupId(backup), 'a backup survives being written');
    verifyBackup(backup, null);
    check(backupId(backup) === SIGNED, 'nothing is accepted but what the roots signed');
  },
};
