import { Admin, type ReadAuditLogResponse } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import type { LogPage, PageRequest } from '../../kms/audit/log-pages.ts';
import { firstRecordOf, MAX_SEGMENT } from '../../kms/audit/segment-files.ts';
import type { LogReport } from '../../kms/audit/verify-log.ts';
import { ByteWriter } from '../../lib/encoding/byte-writer.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { AdminCall } from '../shared/admin/admin-client.ts';
import { withFields } from '../shared/admin/prpc-messages.ts';

/** Milliseconds for one page. */
const CALL_MS = 30_000;
/** A balancer that chooses by chance between two KMSs hides one of them from so many calls once in 256 times. */
const LOOKS = 8;

// The responses choose paths on this machine, so every name is checked.
const isFileName = (name: string): boolean => firstRecordOf(name) !== null;

export type RemoteLogs = Pick<ReadAuditLogResponse, 'logs' | 'alarms' | 'problems'>;

interface RemoteFile {
  readonly bytes: Buffer;
  readonly previousFile: string;
  readonly nextFile: string;
}

/** @throws CommandError */
export async function fetchList(call: AdminCall, sign: boolean): Promise<RemoteLogs> {
  const list = withFields(await call(Admin.method.readAuditLog, { sign }, CALL_MS), 'logs', 'alarms', 'problems');
  const hasNames = list.logs.every(({ firstFile, lastFile }) => isFileName(firstFile) && isFileName(lastFile));
  if (!hasNames || !list.alarms.every(({ log }) => /^[0-9a-f]+$/.test(log))) throw malformed();
  return list;
}

/**
 * Behind a balancer, the log of one replica would pass for those of all. So this asks again on new connections,
 * since `call` refuses an answer of another KMS. The calls overlap, so only one of them
 * gets the kept connection.
 * @throws OtherReplica, CommandError
 */
export async function assertOneKms(call: AdminCall): Promise<void> {
  await Promise.all(Array.from({ length: 1 + LOOKS }, () => fetchList(call, false)));
}

/** @throws CommandError */
export async function fetchPage(
  call: AdminCall,
  request: Pick<PageRequest, 'rootEpoch' | 'file'> & Partial<PageRequest>,
): Promise<LogPage> {
  const page = await call(Admin.method.readAuditLog, request, CALL_MS);
  const { size, previousFile, nextFile } = page;
  if (size > MAX_SEGMENT || ![previousFile, nextFile].filter(Boolean).every(isFileName)) throw malformed();
  if (previousFile >= request.file || (nextFile !== '' && nextFile <= request.file)) throw malformed();
  return page;
}

/** The bytes of a file from `from` on; none if the KMS lacks it. @throws CommandError */
export async function fetchFile(call: AdminCall, rootEpoch: number, file: string, from: number): Promise<RemoteFile> {
  // Pages that were kept to the end of the file would be freed only by full garbage collections.
  let whole: ByteWriter | undefined;
  for (let offset = from; ;) {
    const { data, size, previousFile, nextFile } = await fetchPage(call, { rootEpoch, file, offset });
    if (data.length === 0 && (offset > from || offset < size))
      throw new CommandError('UNAVAILABLE', `${file} became shorter while it was read: run the command again`);
    whole ??= new ByteWriter(Math.max(0, size - from));
    whole.raw(data);
    offset += data.length;
    if (offset >= size) return { bytes: whole.view(), previousFile, nextFile };
  }
}

/** The problem of a copy that is whole, but ends before the signature that the KMS has named. */
export function missingEnd({ log, problems, signedThrough }: LogReport, logs: RemoteLogs['logs']): readonly string[] {
  const signed = logs.find((each) => each.log === log)?.signedRecords ?? 0;
  if (problems.length > 0 || (signedThrough?.record ?? 0) >= signed) return [];
  return [`the KMS has signed ${signed} records, but the copy ends before that signature`];
}

const malformed = (): CommandError => new CommandError('UNAVAILABLE', 'the response to ReadAuditLog is malformed');
