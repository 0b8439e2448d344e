// Each backup is a folder in backups/. The functions here name a backup by the path of its backup.json.
import { existsSync, globSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { isDatabaseUrl } from '../../../policy-service/database/database-url.ts';
import { keep, readKept } from '../../shared/fleet-folder/disk.ts';
import { backupsFolder, type Folder } from '../../shared/fleet-folder/paths.ts';

export const hasBackupsFolder = (fleet: Folder): boolean => existsSync(backupsFolder(fleet));
export const folderOfBackup = (backup: string): string => dirname(backup);
export const readBackupText = (backup: string): string => readKept(backup);

/** The path of each backup.json, oldest first. A folder that was renamed has no date, so it counts as older than the others. */
export function backupsOf({ directory }: Folder): string[] {
  const isDated = (file: string): number => Number(/^backups\/\d{4}-[^/]*Z-root-/.test(file));
  return globSync('backups/*/backup.json', { cwd: directory })
    .toSorted()
    .toSorted((a, b) => isDated(a) - isDated(b))
    .map((file) => join(directory, file));
}

export const lastBackup = (fleet: Folder): string | null => backupsOf(fleet).at(-1) ?? null;

/**
 * Names the folder of a new backup by the time and its root epoch. People and commands take the name that sorts last
 * for the newest backup. So the time is always later than that of the last backup, even if a clock was once ahead.
 */
function nextBackupFolder(fleet: Folder, rootEpoch: number): string {
  const time = new Date(Math.max(Date.now(), timeOfLastBackup(fleet) + 1));
  return join(backupsFolder(fleet), `${time.toISOString().replaceAll(':', '')}-root-${rootEpoch}`);
}

/** The time in the name of the newest backup's folder, in milliseconds; 0 if there is none. */
function timeOfLastBackup(fleet: Folder): number {
  const name = basename(dirname(lastBackup(fleet) ?? ''));
  // The name has an ISO time without its colons, and then the root epoch.
  const isoTime = name.replace(/T(\d\d)(\d\d)(.*Z).*/, 'T$1:$2:$3');
  return Date.parse(isoTime) || 0;
}

/** The name of the policy's copy in the folder of a backup. */
const policyCopyName = (place: string): string => (isDatabaseUrl(place) ? 'policy.json' : basename(place));

/**
 * The path of the policy's copy in a backup; null if it has none.
 * @param place the policy's file, or the URL of its database
 */
export function policyInBackup(backup: string, place: string): string | null {
  const copy = join(dirname(backup), policyCopyName(place));
  return existsSync(copy) ? copy : null;
}

/** Makes the folder of a new backup, and lets `write` make its backup.json. If that fails, the folder is removed. */
export async function createBackup<T>(
  fleet: Folder,
  rootEpoch: number,
  write: (backup: string) => Promise<T>,
): Promise<{ readonly backup: string; readonly result: T }> {
  const folder = nextBackupFolder(fleet, rootEpoch);
  const backup = join(folder, 'backup.json');
  await mkdir(folder, { recursive: true });
  try {
    return { backup, result: await write(backup) };
  } catch (error) {
    await rm(folder, { recursive: true, force: true });
    throw error;
  }
}

export function addFleetFileToBackup(backup: string, path: string): Promise<void> {
  return keep(join(dirname(backup), basename(path)), readKept(path));
}

/** @param place the policy's file, or the URL of its database */
export function addPolicyToBackup(backup: string, place: string, text: string): Promise<void> {
  return keep(join(dirname(backup), policyCopyName(place)), text);
}
