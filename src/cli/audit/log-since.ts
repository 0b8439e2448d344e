// Finds the file of a log at which `export --since` begins to read. The times that choose it are not verified here, but
// `LogCheck` demands that the first record which it verifies is from before that time.
import { join } from 'node:path';
import type { StoredLog } from '../../kms/audit/log-pages.ts';
import { firstRecordIn, firstRecordOfBytes, HEADER_BYTES, readLogFile } from '../../kms/audit/read-log.ts';
import { latestTimeOf, type LogRecord } from '../../kms/audit/segment.ts';
import { segmentNames } from '../../kms/audit/segment-files.ts';
import type { AdminCall } from '../shared/admin/admin-client.ts';
import type { IsEnough } from './copy-logs.ts';
import { withLogProgress } from './log-progress.ts';
import { fetchPage } from './remote-logs.ts';

/** Gives the first record of a file, and the name of the next file or "". */
type ReadHeader = (name: string) => Promise<{ readonly header: LogRecord; readonly nextFile: string }>;

/** The name of that file in a folder. @param since ISO 8601 */
export async function firstFileSince(directory: string, since: string): Promise<string> {
  const names = await segmentNames(directory);
  const successors = new Map(names.map((name, at) => [name, names[at + 1] ?? '']));
  const start = await lastFileBefore(
    since,
    { firstFile: names[0] ?? '', lastFile: names.at(-1) ?? '' },
    async (name) => ({
      header: await firstRecordIn(join(directory, name)),
      nextFile: successors.get(name) ?? '',
    }),
  );
  // Anybody could have written the time of a file that no signature follows.
  for (const name of names.toReversed())
    if (hasSignature(await readLogFile(directory, name))) return name < start ? name : start;
  return names[0] ?? '';
}

/** Says when a copy from a KMS, which grows from the newest file back, has that file. */
export async function reachesBackTo(call: AdminCall, log: StoredLog, since: string): Promise<IsEnough> {
  const start = await lastFileBefore(since, log, async (file) => {
    const { data, nextFile } = await fetchPage(call, { rootEpoch: log.rootEpoch, file, limit: HEADER_BYTES });
    return { header: firstRecordOfBytes(Buffer.from(data)), nextFile };
  });
  let isSigned = false;
  return (name, bytes) => (isSigned ||= hasSignature(bytes)) && name <= start;
}

/**
 * The last file before which all records are earlier than `since`, or else the first. A header of dstack-node 0.8 tells only
 * its own time, so this looks at every file from the oldest on, and passes over those that began behind an earlier file.
 */
function lastFileBefore(
  since: string,
  { firstFile, lastFile }: Pick<StoredLog, 'firstFile' | 'lastFile'>,
  readHeader: ReadHeader,
): Promise<string> {
  return withLogProgress('Searching', async (onFile) => {
    let [found, latest] = [firstFile, ''];
    for (let name = firstFile; name !== '';) {
      onFile(name, lastFile);
      const { header, nextFile } = await readHeader(name);
      const time = latestTimeOf(header);
      if (time === '' || time >= since) break;
      if (time >= latest) [found, latest] = [name, time];
      name = nextFile;
    }
    return found;
  });
}

const hasSignature = (bytes: Buffer): boolean => bytes.includes(',"checkpoint":{');
