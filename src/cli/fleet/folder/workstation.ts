// Saves the workstation's files and admin tokens in a backup, and brings them back, so that the holders can regain the
// control of a fleet.
import { existsSync, globSync, readdirSync, statSync } from 'node:fs';
import { basename, join, relative, resolve } from 'node:path';
import type { BackupPolicy } from '../../../kms/backup/holders.ts';
import { adminTokenIn } from '../../../kms/config/admin-config.ts';
import { isDatabaseUrl, readDatabaseUrl } from '../../../policy-service/database/database-url.ts';
import { valueAt } from '../../../lib/config/merge.ts';
import { readWholeFileSync } from '../../../lib/files/read-file.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { COPIED_FILES } from '../../shared/fleet-file/machine-settings.ts';
import { readMachines } from './machines.ts';
import { keep, keepJson, MAX_FILE_BYTES, readKeptJson } from '../../shared/fleet-folder/disk.ts';
import {
  type SavedFile,
  sealWorkstation,
  type WorkstationFile,
  workstationSchema,
} from '../backup/workstation-file.ts';
import { refused } from '../run.ts';
import { ADOPTED_TOKEN, WORKSTATION_FILE } from '../../shared/fleet-folder/paths.ts';

/** The files to save. The policy is not among them, since a recovery must not replace the live policy by an old one. */
const STATE = [
  '{machines,retired}/*/*',
  'roots/*.{json,pem}',
  'secrets/{admin-*.token,.gitignore}',
  '{kms-ca.pem,app-epochs.json,changes.json,leak.json,leaked-roots.json,leaked-versions.json}',
  'unchecked-leak-*.json',
  '{apps.json,gcp.json,pins/*.pem}',
  'apps/*/*/{app-compose.json,expect.json,app.json}',
];

/**
 * Writes workstation.json into the folder of a backup. It has fleet.toml, the files that this names, the commands'
 * records and the admin tokens, encrypted for the holders.
 */
export async function saveWorkstation(fleet: FleetFile, holders: BackupPolicy, folder: string): Promise<void> {
  const { directory } = fleet;
  const paths = new Set([basename(fleet.path), ...globSync(STATE, { cwd: directory }), ...namedFiles(fleet)]);
  const files = [...paths].toSorted().flatMap((path): SavedFile[] => {
    const found = statSync(join(directory, path));
    if (!found.isFile()) return [];
    const content = readWholeFileSync(join(directory, path), MAX_FILE_BYTES).toString('base64');
    return [{ path, mode: found.mode & 0o644, content }];
  });
  const machines = readMachines(fleet);
  const token = machines.some(({ isAdopted }) => isAdopted) ? adminTokenIn(process.env) : null;
  if (token) files.push({ path: ADOPTED_TOKEN, mode: 0o600, content: Buffer.from(`${token}\n`).toString('base64') });
  const names = machines.map(({ name }) => name);
  await keepJson(join(folder, WORKSTATION_FILE), await sealWorkstation(files, names, holders));
}

/**
 * The files that fleet.toml names, as paths relative to its folder. A file outside that folder, or a missing one, is
 * left out.
 */
function namedFiles({ directory, rootCa, policy, settings, replicas }: FleetFile): string[] {
  const named = [
    rootCa,
    // Of a database's files, only the CA is saved. The key of a login is personal, as its password is.
    policy !== null && isDatabaseUrl(policy) ? readDatabaseUrl(policy).files.sslrootcert : null,
    ...Object.keys(COPIED_FILES).map((key) => valueAt(settings, key)),
    ...replicas.flatMap(({ shape }) => [shape.extra_ca, shape.vm_config]),
  ];
  return named
    .flatMap((path) => (typeof path === 'string' && path !== '' ? relative(directory, resolve(directory, path)) : []))
    .filter((path) => !path.startsWith('..') && existsSync(join(directory, path)));
}

export const isFolder = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;

/**
 * Reads the workstation.json in the folder of a backup, without decrypting it. Returns null if it does not exist.
 * @throws CommandError USAGE
 */
export function readWorkstationFile(backup: string): WorkstationFile | null {
  return readKeptJson(join(backup, WORKSTATION_FILE), workstationSchema);
}

/** Writes a holder's share into the current folder, and returns the file's name. */
export async function saveShare(holder: string, text: string): Promise<string> {
  const path = `${holder.replaceAll(/[^\w-]/g, '_')}.share`;
  await keep(path, `${text}\n`, 0o600);
  return path;
}

/** Writes the decrypted files of a backup into the current folder, and copies that backup there. */
export function restoreWorkstation(saved: readonly SavedFile[], backup: string): Promise<void> {
  return writeAll([...saved.map(decodeSavedFile), ...copyOfBackup(backup)]);
}

interface Written {
  readonly path: string;
  readonly mode: number;
  readonly bytes: Buffer;
}

/**
 * Prepares a file from the backup for writing. A secret is readable only by its owner, and no file becomes executable
 * or writable by others.
 */
function decodeSavedFile({ path, mode, content }: SavedFile): Written {
  return { path, mode: path.startsWith('secrets/') ? 0o600 : mode & 0o644, bytes: Buffer.from(content, 'base64') };
}

/**
 * Reads the backup's own files, to be copied into backups/, since the commands compare the fleet with its newest
 * backup. It leaves out any share or key that a holder has put beside them.
 */
function copyOfBackup(backup: string): Written[] {
  return readdirSync(backup)
    .filter((name) => statSync(join(backup, name)).isFile() && !name.endsWith('.share') && !name.endsWith('.key'))
    .map((name) => ({
      path: join('backups', basename(resolve(backup)), name),
      mode: 0o644,
      bytes: readWholeFileSync(join(backup, name), MAX_FILE_BYTES),
    }));
}

/**
 * Writes the files that do not exist yet. It writes nothing if one exists with other content, since that would mix two
 * states of the folder.
 */
async function writeAll(files: readonly Written[]): Promise<void> {
  const differs = ({ path, bytes }: Written): boolean =>
    existsSync(path) && !bytes.equals(readWholeFileSync(path, MAX_FILE_BYTES));
  const [conflict] = files.filter(differs);
  if (conflict !== undefined)
    throw refused(
      `${conflict.path} exists with other content, so nothing was written. Run this command in an empty folder`,
    );
  for (const { path, bytes, mode } of files) if (!existsSync(path)) await keep(path, bytes, mode);
}
