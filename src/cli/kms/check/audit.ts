import { auditDirectory } from '../../../kms/audit/directory.ts';
import { logDirectory, loggedEpochs } from '../../../kms/audit/epoch-logs.ts';
import { SegmentFiles } from '../../../kms/audit/segment-files.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { auditProblem } from '../../../kms/status/checks.ts';
import { lockIfPossible } from '../../../kms/store/open-key-store.ts';
import { askPolicy } from './policy.ts';
import { type Outcome, outcomeOf, type Trial, trial } from './trial.ts';

/** Runs the readiness check of the audit log on what can be seen without writing. */
export function tryAudit(config: KmsConfig): Promise<Trial> {
  const directory = auditDirectory(config);
  return trial('audit log', directory ?? '', async () =>
    directory === null
      ? {
          status: 'warning',
          says: 'has no folder, so records go to the log of the process: core.audit.insecure_no_disk',
        }
      : inspect(directory, config),
  );
}

async function inspect(base: string, config: KmsConfig): Promise<Outcome> {
  // After a rollback, the log in use is not the newest.
  const epoch = await askPolicy(config, (policy) => policy.currentRoot()).then(
    (registry) => registry?.rootEpoch ?? 0,
    async () => (await loggedEpochs(base).catch(() => [])).at(-1) ?? 0,
  );
  const [directory, { segmentBytes }] = [logDirectory(base, epoch), config.audit];
  const found = await new SegmentFiles({ directory, segmentBytes, lockFile: lockIfPossible }).rehearse();
  const says =
    found.freeBytes === null
      ? 'may be written; its disk does not tell its size'
      : 'may be written, and its disk has room';
  return outcomeOf(auditProblem(found), says);
}
