// The Compose file, the roles and the passwords of a new database.
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { packageFolder } from '../../../lib/files/build-version.ts';
import type { NewRevision } from '../../../policy-service/database/policy-table.ts';
import { keep, readKept } from '../../shared/fleet-folder/disk.ts';
import { DATABASE_FOLDER, EDITOR_PGPASS, keepSecret, SERVER, SERVICE_FOLDER } from './files.ts';
import { firstStartSql } from './first-start.ts';

const TEMPLATES = 'deploy/policy/database';
const COMPOSE_FILE = 'docker-compose.yaml';
const OWNER_PASSWORD = `${DATABASE_FOLDER}/owner-password`;

const newPassword = (): string => randomBytes(32).toString('hex');
/** The stars let the line hold for a standby too. */
const loginOf = (user: string): string => `*:*:policy:${user}:`;

/**
 * A set-up begins with the owner's password, and ends with the Compose file. The editor's password without either shows
 * that policy-server/ was moved away. New passwords would then overwrite those on the server with the next copy.
 */
export const isSetUp = (): boolean =>
  existsSync(join(SERVER, COMPOSE_FILE)) || (existsSync(EDITOR_PGPASS) && !existsSync(OWNER_PASSWORD));

export const hasComposeFile = (): boolean => existsSync(join(SERVER, COMPOSE_FILE));

/** It keeps the passwords of an interrupted run. */
export async function writeDatabaseFiles(editor: string, first: NewRevision): Promise<void> {
  const passwords = { [OWNER_PASSWORD]: '', [`${SERVICE_FOLDER}/pgpass`]: loginOf('policy_service') };
  for (const [path, prefix] of Object.entries(passwords))
    if (!existsSync(path)) await keepSecret(path, `${prefix}${newPassword()}\n`);
  await keepSecret(join(SERVER, 'first-start.sql'), firstStartSql(editor, await passwordOfEditor(editor), first));
  for (const name of ['haproxy.cfg', 'pg_hba.conf', 'roles.sql', 'start', COMPOSE_FILE])
    await keep(join(SERVER, name), readKept(join(packageFolder(), TEMPLATES, name)));
}

async function passwordOfEditor(editor: string): Promise<string> {
  const lines = existsSync(EDITOR_PGPASS) ? readKept(EDITOR_PGPASS).split(/\r?\n/).filter(Boolean) : [];
  const login = loginOf(editor);
  const known = lines.find((line) => line.startsWith(login))?.slice(login.length);
  if (known !== undefined) return known;
  const password = newPassword();
  await keepSecret(EDITOR_PGPASS, [login + password, ...lines, ''].join('\n'));
  return password;
}
