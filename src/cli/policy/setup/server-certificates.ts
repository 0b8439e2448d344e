// Chooses the names of the service and of the database, and writes their certificates into policy-server/.
import { existsSync, globSync } from 'node:fs';
import { join } from 'node:path';
import { readHost } from '../../../lib/encoding/host.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { readNamed } from '../../run-command.ts';
import { keep } from '../../shared/fleet-folder/disk.ts';
import { type PinnedAuthority, readCertificate } from './authority.ts';
import { certifyServer, DAYS, keyPem, namesIn, newKey } from './certificates.ts';
import { DATABASE_FOLDER, keepSecret, PINS, SERVICE_FOLDER } from './files.ts';

/** The instances reach the database under the name of its Compose service. */
const INSIDE_COMPOSE = 'database';

export interface ServerNames {
  readonly service: readonly string[];
  /** Empty without a database. */
  readonly database: readonly string[];
}

function namesAt(folder: string): string[] {
  const path = join(folder, 'cert.pem');
  return existsSync(path) ? namesIn(readCertificate(path).toString()) : [];
}

/** dstack-node 0.7 has put each certificate into a folder with its first name. These are a database's and its standbys'. */
export const earlierDatabases = (): string[] =>
  globSync('*/cert.pem')
    .map((path) => join(path, '..'))
    .filter((folder) => namesAt(folder).includes(folder) && namesAt(folder).includes(INSIDE_COMPOSE))
    .toSorted();

/** A renewal keeps every name, since some caller may use it. Without a name of its own, a database has the service's. */
export function serverNames(given: ServerNames, hasDatabase: boolean): ServerNames {
  const withKnown = (names: readonly string[], folder: string, earlier: readonly string[]): string[] => {
    const present = namesAt(folder);
    return [...new Set([...names, ...(present.length > 0 ? present : earlier.flatMap(namesAt))])];
  };
  const service = withKnown(given.service, SERVICE_FOLDER, given.service);
  const own = withKnown(given.database, DATABASE_FOLDER, [...given.database, ...earlierDatabases()]);
  if (own.length === 0 && !hasDatabase) return { service, database: [] };
  return { service, database: [...new Set([...(own.length > 0 ? own : service), INSIDE_COMPOSE])] };
}

/** Each certificate gets a new key, since the old one may be the reason for this run. @returns what was made */
export async function writeCertificates(names: ServerNames, ca: PinnedAuthority, now: Date): Promise<string[]> {
  const servers = [
    [SERVICE_FOLDER, names.service],
    [DATABASE_FOLDER, names.database],
  ] as const;
  const made: string[] = [];
  for (const [folder, own] of servers.filter(([, list]) => list.length > 0)) {
    const key = newKey();
    const cert = await certifyServer(own, key, ca, now);
    await keepSecret(join(folder, 'key.pem'), keyPem(key));
    await keep(join(folder, 'cert.pem'), cert);
    // The instances and a standby verify the database by these.
    if (names.database.length > 0) await keep(join(folder, PINS), ca.pins);
    const lifetime = ca.warnings.length === 0 ? ` It lasts ${DAYS.server} days.` : '';
    made.push(`Made ${folder}/cert.pem with its key.pem, for ${own.join(', ')}.${lifetime}`);
  }
  return made;
}

/** A name that the operator has typed, as a certificate has it. @throws CommandError USAGE */
export function readServerName(text: string): string {
  const name = readNamed(text, () => readHost(text));
  if (name.includes('%')) throw new CommandError('USAGE', `${text} has a zone, which a certificate cannot name`);
  return name.toLowerCase().replace(/\.$/, '');
}
