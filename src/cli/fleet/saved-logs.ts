// audit/<name> has the verified copy of a machine's log, and audit/<name>/earlier-* those of its earlier disks.
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { logDirectory, loggedEpochs } from '../../kms/audit/epoch-logs.js';
import { LogReader } from '../../kms/audit/log-reader.js';
import { releasesIn } from '../../kms/audit/read-log.js';
import type { LogRecord } from '../../kms/audit/segment.js';
import { segmentNames } from '../../kms/audit/segment-files.js';
import type { FleetFile } from './fleet-file.js';

/** A retired machine's folder may end in a number, which its name lacks. */
export const logFolder = ({ directory }: FleetFile, name: string): string =>
  join(directory, 'audit', name.replace(/\.\d+$/, ''));

export function logFolders({ directory }: FleetFile): string[] {
  return globSync(['audit/*', 'audit/*/earlier-*'], { cwd: directory }).map((folder) => join(directory, folder));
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
