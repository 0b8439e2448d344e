// audit/<name> has the verified copy of a machine's log, and audit/<name>/earlier-* those of its earlier disks.
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { logDirectory, loggedEpochs } from '../../kms/audit/epoch-logs.js';
import { storedLogs } from '../../kms/audit/log-pages.js';
import { LogReader } from '../../kms/audit/log-reader.js';
import { readLogFile, releasesIn } from '../../kms/audit/read-log.js';
import type { LogRecord } from '../../kms/audit/segment.js';
import { segmentNames } from '../../kms/audit/segment-files.js';
import type { FleetFile } from './fleet-file.js';
import type { Administered } from './replicas.js';

/** A retired machine's folder may end in a number, which its name lacks. */
export const logFolder = ({ directory }: FleetFile, name: string): string =>
  join(directory, 'audit', name.replace(/\.\d+$/, ''));

export function logFolders({ directory }: FleetFile): string[] {
  return globSync(['audit/*', 'audit/*/earlier-*'], { cwd: directory }).map((folder) => join(directory, folder));
}

/** True for a replica that runs on an earlier state of its disk, or whose log was rewritten. */
export async function lacksSaved(fleet: FleetFile, { name, port }: Administered): Promise<boolean> {
  const folder = logFolder(fleet, name);
  const saved = (await storedLogs(folder).catch(() => [])).at(-1);
  const served = port.logs?.logs.find(({ log }) => log === saved?.log);
  // Its retention may have removed that file since.
  if (saved === undefined || served === undefined || served.firstFile > saved.lastFile) return false;
  const { rootEpoch, lastFile: file } = saved;
  const bytes = await readLogFile(logDirectory(folder, rootEpoch), file);
  const offset = bytes.lastIndexOf('\n', -2) + 1;
  const { data } = await port.call(Admin.method.readAuditLog, { rootEpoch, file, offset });
  return !bytes.subarray(offset).equals(data.subarray(0, bytes.length - offset));
}

/** The compose hashes in the saved releases that match. */
export async function savedVersions(fleet: FleetFile, matches: (record: LogRecord) => boolean): Promise<string[]> {
  const versions = new Set<string>();
  for (const folder of logFolders(fleet))
    for (const directory of (await loggedEpochs(folder).catch(() => [])).map((epoch) => logDirectory(folder, epoch)))
      for (const name of await segmentNames(directory))
        for (const record of await releasesIn(directory, [name], new LogReader()))
          if (matches(record)) versions.add(String(record['composeHash']));
  return [...versions].filter((hash) => /^[0-9a-f]{64}$/.test(hash));
}
