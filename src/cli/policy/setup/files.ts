// The paths that `dstack policy setup` writes in the current folder.
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { keep } from '../../shared/fleet-folder/disk.ts';

export const PINS = 'pins.pem';
export const SECRETS = 'secrets';
export const CA_FOLDER = `${SECRETS}/policy-ca`;
export const EDITOR_PGPASS = `${SECRETS}/pgpass`;

/** All that goes to the server. deploy/policy/database/docker-compose.yaml mounts its files. */
export const SERVER = 'policy-server';
export const SERVICE_FOLDER = `${SERVER}/service`;
export const DATABASE_FOLDER = `${SERVER}/private`;

/** Makes `secrets/` or `policy-server/`, which neither other users nor git may read. */
export async function makePrivateFolder(folder: string): Promise<void> {
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const ignore = join(folder, '.gitignore');
  if (!existsSync(ignore)) await keep(ignore, '*\n');
}

export async function keepSecret(path: string, content: string): Promise<void> {
  await makePrivateFolder(path.startsWith(SERVER) ? SERVER : SECRETS);
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  await keep(path, content, 0o600);
}
