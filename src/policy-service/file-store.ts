import { NumberedFile } from '../kms/policy/file/numbered-file.ts';
import { POLICY_FORMAT } from '../kms/policy/file/policy-format.ts';
import { WatchedJsonFile } from '../lib/config/watched-json-file.ts';
import { LOOK_MS } from '../lib/config/write-in-place.ts';
import { CommandError } from '../lib/errors/command-error.ts';
import type { Log } from '../lib/log/log.ts';
import type { PolicyStore } from './policy-store.ts';

/** @param now milliseconds. @throws CommandError USAGE */
export function openFileStore(path: string, log: Log, now: () => number): PolicyStore {
  const options = { path, log, now };
  const numbered = new NumberedFile((format) => new WatchedJsonFile(options, format), POLICY_FORMAT, log);
  const { file } = numbered;
  // A running service decides nothing by such a file either. Any other mistake must not turn a restart into an outage.
  if (file.read().general === null) throw new CommandError('USAGE', `the policy cannot be served: ${file.mistakes}`);
  const timer = setInterval(() => file.check(), LOOK_MS).unref();
  return {
    refusal: 'the policy file is unreadable or has a mistake: see the log of the policy service',
    async current() {
      const parts = file.read();
      return {
        read: () => parts,
        sha256: file.sha256,
        revision: numbered.revision,
        follows: numbered.follows,
        get problem() {
          return file.problem;
        },
      };
    },
    concerns() {
      if (file.fault !== null) return ['stale', file.fault];
      return file.mistakes === null ? [] : ['mistake'];
    },
    missedRevision: () => numbered.missed,
    unusableSeconds: () => file.missingSeconds,
    close: async () => clearInterval(timer),
  };
}
