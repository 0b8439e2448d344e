import { logDirectory } from '../../kms/audit/epoch-logs.ts';
import { firstRecordOf, segmentNames } from '../../kms/audit/segment-files.ts';
import { allowChecksWithoutBinding } from '../../lib/crypto/secp256k1-choice.ts';
import type { AdminCall } from '../shared/admin/admin-client.ts';
import { copyLogs, inCopy } from './copy-logs.ts';
import { LogEvents } from './log-events.ts';
import { assertOneKms, fetchList, missingEnd, type RemoteLogs } from './remote-logs.ts';
import { beginsBy, summarizeVerified, type VerifiedPart, verifiedPart, verifyRest } from './verified-part.ts';

const EXPORTS = new Set<unknown>(['GetKmsKey', 'CreateBackup']);

export interface SavedLog extends VerifiedPart {
  readonly rootEpoch: number;
  /** The first record that this run has read. */
  readonly from: number;
}

/**
 * Has a KMS sign its audit logs, brings their copy in `folder` up to date, and verifies what is new in that copy.
 * @param roots verified secp256k1 public keys by root epoch, hex
 * @returns null if the KMS has no log on a disk
 * @throws CommandError
 */
export async function saveLogs(
  call: AdminCall,
  folder: string,
  roots: readonly string[],
): Promise<{ logs: SavedLog[]; problems: string[]; notes: string[] } | null> {
  const remote = await fetchList(call, true);
  if (remote.logs.length + remote.problems.length === 0) return null;
  await assertOneKms(call);
  await allowChecksWithoutBinding();
  const moves: string[] = [];
  return inCopy(folder, async () => {
    const found = await copyLogs(call, folder, remote, (note) => moves.push(note));
    const { logs, problems } = await verifyCopy(folder, remote, roots);
    // An alarm is in no record, so it ends with the KMS that has it.
    const alarms = remote.alarms.map(
      ({ log, url }) => `log ${log} of ${url || 'a peer'} was cut or replaced: see \`dstack kms acknowledge\``,
    );
    return { logs, problems: [...remote.problems, ...found, ...problems], notes: [...moves, ...alarms] };
  }).catch((error: unknown) => {
    // The next run would not know of the move.
    if (error instanceof Error) error.message += moves.map((note) => `\nwarning: ${note}`).join('');
    throw error;
  });
}

async function verifyCopy(
  folder: string,
  remote: RemoteLogs,
  roots: readonly string[],
): Promise<{ logs: SavedLog[]; problems: string[] }> {
  const problems: string[] = [];
  const say = (epoch: number, problem: string): void => void problems.push(`log of root epoch ${epoch}: ${problem}`);
  const parts = new Map<number, VerifiedPart>();
  for (const { rootEpoch } of remote.logs) {
    const root = roots[rootEpoch]?.toLowerCase().replace(/^0x/, '');
    if (root === undefined) say(rootEpoch, 'it cannot be verified, since its root is not known');
    else parts.set(rootEpoch, await verifiedPart(logDirectory(folder, rootEpoch), root));
  }
  // A KMS records every deletion in its current log, also one from the log of another root.
  const deletedOf = (log: string): number => Math.max(...[...parts.values()].map(({ deleted }) => deleted[log] ?? 0));

  const logs: SavedLog[] = [];
  const events = new LogEvents();
  for (const [rootEpoch, part] of parts) {
    const directory = logDirectory(folder, rootEpoch);
    const report = await verifyRest(directory, part, {
      deleted: deletedOf(part.log),
      onUnsigned({ n, release }) {
        if (EXPORTS.has(release))
          say(rootEpoch, `record ${Number(n)} says that the roots left, and no signature covers it`);
      },
    });
    await summarizeVerified(directory, report);
    for (const problem of [...report.problems, ...missingEnd(report, remote.logs)]) say(rootEpoch, problem);
    for (const record of Object.values(part.records)) events.add(record);
    logs.push({ ...part, rootEpoch, from: report.first });
  }

  for (const { rootEpoch, log, first, files } of logs) {
    const directory = logDirectory(folder, rootEpoch);
    // A later log records this log's deletions, and may have been archived before this workstation read it.
    const mayBeUnseen = logs.some((later) => later.rootEpoch > rootEpoch && later.first > 1);
    const served = firstRecordOf(remote.logs.find((each) => each.log === log)?.firstFile ?? '') ?? 1;
    const deleted = Math.max(deletedOf(log), mayBeUnseen ? Math.min(first, served) - 1 : 0);
    const present = new Set(await segmentNames(directory));
    const lost = Object.keys(files).find((name) => !present.has(name) && !beginsBy(name, deleted));
    const missing = first > deleted + 1 ? `records ${deleted + 1} to ${first - 1}` : lost;
    if (missing === undefined) continue;
    const anew = served <= deleted + 1 ? `, or move ${folder} away to copy the log anew` : '';
    say(
      rootEpoch,
      `${directory} lacks ${missing}, which the KMS has not recorded as archived: put the files back${anew}`,
    );
  }
  return { logs, problems: [...problems, ...events.missingLogs(remote.logs, ' from the KMS')] };
}
