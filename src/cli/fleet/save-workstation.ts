// Saves the workstation's files and admin tokens in a backup, so that the holders can bring back the control of a
// fleet.
import { existsSync, globSync, statSync } from 'node:fs';
import { basename, join, relative, resolve } from 'node:path';
import type { BackupPolicy } from '../../kms/backup/holders.js';
import { adminTokenIn } from '../../kms/config/admin-config.js';
import { isDatabaseUrl, readDatabaseUrl } from '../../kms/policy/database/database-url.js';
import { valueAt } from '../../lib/config/merge.js';
import { readWholeFileSync } from '../../lib/files/read-file.js';
import type { FleetFile } from './fleet-file.js';
import { COPIED_FILES } from './machine-settings.js';
import { readMachines } from './machines.js';
import { keepJson } from './run.js';
import { type SavedFile, sealWorkstation, WORKSTATION_FILE } from './workstation-file.js';

/** The token of adopted replicas, which the commands get from the environment. */
export const ADOPTED_TOKEN = 'secrets/adopted.token';

/** The files to save. The policy is not among them, since a recovery must not replace its master copy by an old one. */
const STATE = [
  'machines/*/*',
  'retired/*/{machine.json,listed,set-up,log-not-saved}',
  'roots/*.{json,pem}',
  'secrets/{admin-*.token,.gitignore}',
  '{kms-ca.pem,app-epochs.json,leak.json,leaked-roots.json,leaked-versions.json}',
  'unchecked-leak-*.json',
];
const MAX_FILE_BYTES = 16 * 1024 * 1024;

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
function namedFiles({ directory, rootCa, policyFiles, settings, replicas }: FleetFile): string[] {
  const named = [
    rootCa,
    // Of a database's files, only the CA is saved. The key of a login is personal, as its password is.
    ...policyFiles.filter(isDatabaseUrl).map((url) => readDatabaseUrl(url).files.sslrootcert),
    ...Object.keys(COPIED_FILES).map((key) => valueAt(settings, key)),
    ...replicas.flatMap(({ shape }) => [shape.extra_ca, shape.vm_config]),
  ];
  return named
    .flatMap((path) => (typeof path === 'string' && path !== '' ? relative(directory, resolve(directory, path)) : []))
    .filter((path) => !path.startsWith('..') && existsSync(join(directory, path)));
}
