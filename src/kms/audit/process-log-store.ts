import type { RecordLog } from '../../lib/log/log.ts';
import { NO_RECORDS } from './chain.ts';
import type { RecordStore } from './record-store.ts';

/**
 * For a KMS without a disk of its own: every record becomes a line of the process's log, in a chain that begins anew
 * with the process. Whether the lines are kept is up to whoever collects that log.
 */
export function processLogStore(log: RecordLog): RecordStore {
  let isFresh = true;
  const nothing = async (): Promise<void> => undefined;
  return {
    get isFresh() {
      return isFresh;
    },
    room: Number.POSITIVE_INFINITY,
    reserve: 0,
    openFile: null,
    open: async () => ({ log: null, end: NO_RECORDS, cut: 0, isDamaged: false }),
    keepDamaged: async () => '',
    write: async (records) => {
      await log.flushed?.();
      for (const record of records.toString('utf8').trimEnd().split('\n')) log.info({ record }, 'audit');
      isFresh = false;
    },
    flushed: log.flushed ?? nothing,
    startNext: nothing,
    prepareNext: nothing,
    close: nothing,
  };
}
