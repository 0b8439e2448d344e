import { logDirectory } from '../../kms/audit/epoch-logs.js';
import type { LogRecord } from '../../kms/audit/segment.js';
import { verifyLog } from '../../kms/audit/verify-log.js';
import { allowChecksWithoutBinding } from '../../lib/crypto/secp256k1-choice.js';
import type { AdminCall } from '../kms/admin-client.js';
import { copyLogs, inCopy } from './copy-logs.js';
import { LogEvents } from './log-events.js';
import { fetchList, missingEnd } from './remote-logs.js';

const EXPORTS = new Set<unknown>(['GetKmsKey', 'CreateBackup']);

/**
 * Has a KMS sign its audit logs, brings their copy in `folder` up to date, and verifies that copy.
 * @param roots verified secp256k1 public keys by root epoch, hex
 * @param onRecord gets every record that a signature of its root covers, also those that were saved before
 * @returns the number of those records; null if the KMS is too old or has no log on a disk
 * @throws CommandError
 */
export async function saveLogs(
  call: AdminCall,
  folder: string,
  roots: readonly string[],
  onRecord?: (record: LogRecord, rootEpoch: number) => void,
): Promise<{ records: number; problems: string[]; notes: string[] } | null> {
  const remote = await fetchList(call, true);
  if (remote === null || remote.logs.length + remote.problems.length === 0) return null;
  await allowChecksWithoutBinding();
  const moves: string[] = [];
  return inCopy(folder, async () => {
    const found = await copyLogs(call, folder, remote, (note) => moves.push(note));
    const problems = [...remote.problems, ...found];
    const events = new LogEvents();
    let records = 0;
    for (const { rootEpoch } of remote.logs) {
      const say = (problem: string): void => void problems.push(`log of root epoch ${rootEpoch}: ${problem}`);
      const root = roots[rootEpoch]?.toLowerCase().replace(/^0x/, '');
      if (root === undefined) {
        say('it cannot be verified, since its root is not known');
        continue;
      }
      const report = await verifyLog({
        directory: logDirectory(folder, rootEpoch),
        root,
        checkpoints: [],
        isPartial: false,
        onEvent: events.add,
        onSigned(record) {
          records++;
          onRecord?.(record, rootEpoch);
        },
        onUnsigned({ n, release }) {
          if (EXPORTS.has(release)) say(`record ${Number(n)} says that the roots left, and no signature covers it`);
        },
      });
      for (const problem of [...report.problems, ...missingEnd(report, remote.logs)]) say(problem);
    }
    // An alarm is in no record, so it ends with the KMS that has it.
    const alarms = remote.alarms.map(
      ({ log, url }) => `log ${log} of ${url || 'a peer'} was cut or replaced: see \`dstack kms acknowledge\``,
    );
    const notes = [...moves, ...alarms];
    return { records, problems: [...problems, ...events.missingLogs(remote.logs)], notes };
  }).catch((error: unknown) => {
    // The next run would not know of the move.
    if (error instanceof Error) error.message += moves.map((note) => `\nwarning: ${note}`).join('');
    throw error;
  });
}
