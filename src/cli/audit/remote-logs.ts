import { z } from 'zod';
import { firstRecordOf, MAX_SEGMENT } from '../../kms/audit/segment-files.js';
import type { LogReport } from '../../kms/audit/verify-log.js';
import { camelCased } from '../../lib/config/values.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { type AdminCall, UnknownMethod } from '../kms/admin-client.js';

/** Milliseconds for one page. */
const CALL_MS = 30_000;

// The responses choose paths on this machine, so every name is checked.
const fileName = z.string().refine((name) => firstRecordOf(name) !== null);
const neighbour = fileName.or(z.literal(''));
const count = z.number().int().min(0);

const LIST = z.object({
  logs: z.array(
    z
      .object({
        root_epoch: count.max(2 ** 32),
        log: z.string(),
        first_file: fileName,
        last_file: fileName,
        signed_records: count,
      })
      .transform(camelCased),
  ),
  alarms: z.array(
    z.object({ log: z.string().regex(/^[0-9a-f]+$/), url: z.string(), replaced_by: z.string(), records: count }),
  ),
  problems: z.array(z.string()),
});
const PAGE = z.object({ data: z.hex(), size: count.max(MAX_SEGMENT), previous_file: neighbour, next_file: neighbour });

export type RemoteLogs = z.infer<typeof LIST>;

export const TOO_OLD = 'this KMS does not serve its audit log, which needs version 0.4';

/** null for an admin port without Admin.ReadAuditLog. @throws CommandError */
export async function fetchList(call: AdminCall, sign: boolean): Promise<RemoteLogs | null> {
  try {
    return checked(LIST, await call('ReadAuditLog', { sign }, CALL_MS));
  } catch (error) {
    if (error instanceof UnknownMethod) return null;
    throw error;
  }
}

/** The bytes of a file from `from` on; none if the KMS lacks it. @throws CommandError */
export async function fetchFile(
  call: AdminCall,
  rootEpoch: number,
  file: string,
  from: number,
): Promise<{ readonly bytes: Buffer; readonly previousFile: string; readonly nextFile: string }> {
  const parts: Buffer[] = [];
  for (let offset = from; ;) {
    const page = checked(PAGE, await call('ReadAuditLog', { root_epoch: rootEpoch, file, offset }, CALL_MS));
    const { size, previous_file: previousFile, next_file: nextFile } = page;
    if (previousFile >= file || (nextFile !== '' && nextFile <= file)) throw malformed();
    const data = Buffer.from(page.data, 'hex');
    if (data.length === 0 && (offset > from || offset < size))
      throw new CommandError('UNAVAILABLE', `${file} became shorter while it was read: run the command again`);
    parts.push(data);
    offset += data.length;
    if (offset >= size) return { bytes: Buffer.concat(parts), previousFile, nextFile };
  }
}

/** The problem of a copy that is whole, but ends before the signature that the KMS has named. */
export function missingEnd({ log, problems, signedThrough }: LogReport, logs: RemoteLogs['logs']): readonly string[] {
  const signed = logs.find((each) => each.log === log)?.signedRecords ?? 0;
  if (problems.length > 0 || (signedThrough?.record ?? 0) >= signed) return [];
  return [`the KMS has signed ${signed} records, but the copy ends before that signature`];
}

function checked<T>(schema: z.ZodType<T>, response: unknown): T {
  const { success, data } = schema.safeParse(response);
  if (!success) throw malformed();
  return data;
}

const malformed = (): CommandError => new CommandError('UNAVAILABLE', 'the response to ReadAuditLog is malformed');
