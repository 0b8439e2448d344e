import type { Log } from '../../lib/log/log.ts';
import type { BackupPolicy } from '../backup/holders.ts';
import { membersOf } from './batch.ts';
import type { FoundLog, RecordStore } from './record-store.ts';

export interface StartOptions {
  readonly store: RecordStore;
  /** Recorded at every start; null or missing when backups are off. */
  readonly backup?: BackupPolicy | null;
  /** Recorded at every start: the logs of other root epochs in this directory, so that none can vanish unnoticed. */
  readonly otherLogs?: readonly { readonly epoch: number; readonly log: string }[];
  readonly log: Pick<Log, 'warn' | 'error'>;
}

/** Sets a damaged file aside, and returns the members of the record that says how the log was found. */
export async function startRecord(
  { end, cut, isDamaged }: FoundLog,
  { store, log, backup, otherLogs = [] }: StartOptions,
): Promise<string> {
  let kept = '';
  if (isDamaged) {
    kept = await store.keepDamaged().catch(() => 'nowhere: it could not be copied');
    log.error(
      { records: end.count, cut, kept },
      'the audit log is damaged after its last good record, and goes on there',
    );
  } else if (cut > 0)
    log.warn(
      { records: end.count, cut },
      'the last write of the audit log was interrupted; what there is of it is cut off',
    );
  return membersOf({
    event: 'start',
    ...(cut === 0 ? {} : { cut }),
    ...(kept === '' ? {} : { kept }),
    ...(backup ? { backup } : {}),
    ...(otherLogs.length === 0 ? {} : { otherLogs }),
  });
}
