import { join } from 'node:path';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import type { ArchivedRange } from '../../kms/audit/acknowledge.ts';
import { headerOfFile } from '../../kms/audit/read-log.ts';
import { firstRecordOf, segmentNames } from '../../kms/audit/segment-files.ts';
import { allowChecksWithoutBinding } from '../../lib/crypto/secp256k1-choice.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { inCopy } from '../audit/copy-logs.ts';
import { onLog } from '../audit/log-directory.ts';
import { fetchList, type RemoteLogs } from '../audit/remote-logs.ts';
import { beginsBy, summarizeVerified, verifiedPart, verifyRest } from '../audit/verified-part.ts';
import type { CommandResult } from '../command-result.ts';
import type { AdminCall } from '../shared/admin/admin-client.ts';
import { sentJson } from '../shared/admin/prpc-messages.ts';

/** Milliseconds for a call that deletes files. */
const CALL_MS = 120_000;
/** Milliseconds to wait for a folder that is in use. */
const LOCK_MS = 100;

export interface AcknowledgeOptions {
  readonly alarm?: string;
  readonly archived?: string;
  readonly clock?: boolean;
}

/** `dstack kms acknowledge`. */
export async function acknowledge(
  call: AdminCall,
  { alarm, archived, clock }: AcknowledgeOptions,
): Promise<CommandResult> {
  const remote = await fetchList(call, false);
  if (archived !== undefined) return deleteArchived(call, archived, remote);
  if (alarm !== undefined) {
    await call(Admin.method.acknowledge, { alarm });
    return { text: [`The alarm about log ${alarm} is cleared on this KMS.`], json: { alarm } };
  }
  if (clock !== true) return listAlarms(remote);
  const json = { clock: Math.floor(Date.now() / 1000) };
  await call(Admin.method.acknowledge, { clock: BigInt(json.clock) }, CALL_MS);
  return { text: ['The clock of this KMS agrees with yours, and retention follows it.'], json };
}

function listAlarms({ alarms }: RemoteLogs): CommandResult {
  const text = alarms.flatMap(({ log, url, replacedBy, records }) => [
    `The audit log of ${url || 'a peer'} had ${records} records, and was ${replacedBy === '' ? 'cut or rewritten' : 'replaced by another'}.`,
    `  When you know the cause, repeat this command with --alarm ${log}`,
  ]);
  const json = { alarms: alarms.map(sentJson) };
  if (alarms.length > 0) return { text, json, status: 1 };
  return { text: ["This KMS has no alarm about a peer's audit log."], json };
}

async function deleteArchived(call: AdminCall, folder: string, remote: RemoteLogs): Promise<CommandResult> {
  await allowChecksWithoutBinding();
  const places = new Map<string, string>();
  // A KMS holds the lock of its current log, so its own folder cannot pass for a copy.
  const archived = await onLog(folder, async (directories) => {
    const ranges: ArchivedRange[] = [];
    for (const directory of directories)
      for (const range of await inCopy(directory, () => rangeIn(directory, remote), LOCK_MS)) {
        ranges.push(range);
        places.set(range.log, directory);
      }
    return ranges;
  });
  for (const { first, last, ...range } of archived)
    await call(Admin.method.acknowledge, { archived: { ...range, first: BigInt(first), last: BigInt(last) } }, CALL_MS);
  const text = archived.map(
    ({ log, last }) =>
      `The KMS has deleted log ${log} up to record ${last}. Keep ${folder}. The files audit-….jsonl directly in ${places.get(log)} whose names come before audit-${String(last + 1).padStart(15, '0')}.jsonl may move to other storage.`,
  );
  return {
    text:
      text.length > 0
        ? text
        : [
            `Nothing was deleted: ${folder} holds no finished file that this KMS still has. A KMS keeps the last file of each log. Bring the copy up to date and repeat this command; if that frees nothing, enlarge the disk or replace the KMS.`,
          ],
    json: { archived },
    status: archived.length === 0 ? 1 : 0,
  };
}

/** The files of one saved log before that of its last signature. The KMS compares the hash, so the root need not be known here. */
async function rangeIn(directory: string, { logs }: RemoteLogs): Promise<readonly ArchivedRange[]> {
  const refuse = (why: string): Error => new CommandError('REFUSED', `nothing was deleted, since ${directory} ${why}`);
  const part = await verifiedPart(directory, null);
  // This copy will be the only one, so no earlier verification counts.
  const report = await verifyRest(directory, part, { deleted: 0, isFull: true });
  const { log, first, problems } = report;
  if (problems.length > 0)
    throw refuse(
      `is not whole: ${problems.join('; ')}. Put good files in their place, or copy the log anew into another folder`,
    );
  const own = logs.find((each) => each.log === log);
  if (own === undefined) throw refuse('holds a log that this KMS does not have');
  await summarizeVerified(directory, report);
  const kept = (await segmentNames(directory)).findLast((name) => beginsBy(name, part.end.count)) ?? '';
  if (kept <= own.firstFile) return [];
  const head = (await headerOfFile(join(directory, kept)))?.previous ?? '';
  return [{ log, first, last: (firstRecordOf(kept) ?? 1) - 1, head }];
}
