import { NumberedFile } from '../kms/policy/file/numbered-file.js';
import { POLICY_FORMAT } from '../kms/policy/file/policy-format.js';
import { WatchedJsonFile } from '../lib/config/watched-json-file.js';
import { CommandError } from '../lib/errors/command-error.js';
import { PolicyWentBack } from '../lib/errors/policy-error.js';
import type { Log } from '../lib/log/log.js';
import type { PolicyStore } from './policy-store.js';

/** As the default of `core.auth_api.file.grace_period`. */
const GRACE_MS = 600_000;

/** @param now milliseconds. @throws CommandError USAGE */
export function openFileStore(path: string, log: Log, now: () => number): PolicyStore {
  const options = { path, graceMs: GRACE_MS, log, now };
  const numbered = new NumberedFile((format) => new WatchedJsonFile(options, format), POLICY_FORMAT, log);
  const { file } = numbered;
  // A running service decides nothing by such a file either. Any other mistake must not turn a restart into an outage.
  if (file.read().general === null) throw new CommandError('USAGE', `the policy cannot be served: ${file.mistakes}`);
  return {
    refusal: 'the policy file is unreadable or has a mistake: see the log of the policy service',
    current() {
      const parts = file.read();
      return {
        read: () => parts,
        sha256: file.sha256,
        revision: numbered.revision,
        follows: numbered.follows,
        refused: numbered.refused,
        get problem() {
          return file.problem;
        },
      };
    },
    concerns() {
      if (file.mistakes === null) return [];
      if (file.problem instanceof PolicyWentBack) return ['stale', 'went-back'];
      return [file.missingSeconds > 0 ? 'stale' : 'mistake'];
    },
    missedRevision: () => numbered.missed,
    unusableSeconds: () => file.missingSeconds,
    close: async () => undefined,
  };
}
