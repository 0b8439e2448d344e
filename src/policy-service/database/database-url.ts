// The URL of a PostgreSQL database, in the form of libpq. No error quotes it, since it may have a password.
import { resolve } from 'node:path';
import { readHost } from '../../lib/encoding/host.ts';
import { isLoopback } from '../../lib/encoding/loopback.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';
import { readPath } from '../../lib/files/path.ts';

export interface DatabaseServer {
  /** A name, an address without brackets, or the folder of a unix socket. */
  readonly host: string;
  readonly port: number;
  readonly hasTls: boolean;
}

export interface DatabaseAddress {
  /** At most one of them is the primary. */
  readonly servers: readonly DatabaseServer[];
  readonly database: string;
  readonly user: string | undefined;
  /** A primary on which this login is read-only is passed over too, as `target_session_attrs=read-write` demands. */
  readonly mustBeWritable: boolean;
  /** Paths by libpq's names. `sslrootcert` can also be `system`. */
  readonly files: Readonly<Partial<Record<(typeof FILES)[number], string>>>;
}

const FILES = ['sslrootcert', 'sslcert', 'sslkey', 'passfile'] as const;
const PARAMETERS: readonly string[] = ['host', 'port', 'sslmode', 'target_session_attrs', ...FILES];
/** All three mean `verify-full` here. */
const TLS_MODES: readonly string[] = ['verify-full', 'verify-ca', 'require'];
const MAX_SERVERS = 8;
const FORM = /^postgres(?:ql)?:\/\/(?:([^/?@]*)@)?([^/?@]*)\/([^/?@]+)(?:\?([^@]*))?$/;
const EXAMPLE = 'must be a URL such as postgresql://db.example.com/policy?sslrootcert=ca.pem';
const NO_PASSWORD = 'must have no password: put that into ~/.pgpass, the file in PGPASSFILE, or PGPASSWORD';

/** True for whatever is meant as the address of a database, so that a mistyped one is never printed as a file's name. */
export const isDatabaseUrl = (text: string): boolean =>
  /^\s*[a-z][\w+.:-]+:\/\/|^postgres(ql)?:|\bpassword *=/i.test(text);

/** @throws FormatError */
export function readDatabaseUrl(text: string): DatabaseAddress {
  if (/:\/\/[^@]*(:|%3a)[^@]*@|password *=/is.test(text)) throw new FormatError(NO_PASSWORD);
  const [, user, hosts = '', database, query = ''] = FORM.exec(text) ?? [];
  if (database === undefined || /[\s\p{Cc}]/u.test(text)) throw new FormatError(EXAMPLE);
  const parameters = parametersIn(query);
  const mode = parameters.get('sslmode');
  const serverOf = ([host, port]: readonly [string, string | undefined]): DatabaseServer => {
    const hasTls = !host.startsWith('/') && (!isLoopback(host) || TLS_MODES.includes(mode ?? ''));
    if (mode !== undefined && !TLS_MODES.includes(mode) && (hasTls || mode !== 'disable'))
      throw new FormatError(
        'must have sslmode=verify-full or no sslmode, since whoever poses as the database decides every key',
      );
    return { host, port: portIn(port ?? parameters.get('port') ?? '5432'), hasTls };
  };
  return {
    servers: hostsIn(hosts, parameters.get('host')).map(serverOf),
    database: decoded(database),
    user: user ? decoded(user) : undefined,
    mustBeWritable: parameters.get('target_session_attrs') === 'read-write',
    files: Object.fromEntries([...parameters].filter(([name]) => FILES.some((file) => file === name))),
  };
}

/** The same URL, with the paths in it made absolute. @throws FormatError */
export function resolveDatabaseUrl(text: string, directory: string): string {
  readDatabaseUrl(text);
  return text.replaceAll(/(?<=[?&](?:sslrootcert|sslcert|sslkey|passfile)=)[^&]*/g, (path) =>
    path === 'system' ? path : encodeURIComponent(resolve(directory, readPath(decoded(path)))).replaceAll('%2F', '/'),
  );
}

function parametersIn(query: string): ReadonlyMap<string, string> {
  const parameters = new Map<string, string>();
  for (const pair of query.split('&').filter(Boolean)) {
    const [, name = '', value = ''] = /^(\w+)=(.+)$/.exec(pair) ?? [];
    if (!PARAMETERS.includes(name) || parameters.has(name))
      throw new FormatError(`may have only these parameters, each once and with a value: ${PARAMETERS.join(', ')}`);
    parameters.set(name, decoded(value));
  }
  if (!['primary', 'read-write'].includes(parameters.get('target_session_attrs') ?? 'primary'))
    throw new FormatError('must have target_session_attrs=primary or none, since a standby may lack a revocation');
  return parameters;
}

function hostsIn(list: string, folder: string | undefined): (readonly [host: string, port: string | undefined])[] {
  if (folder !== undefined) {
    if (list !== '' || !folder.startsWith('/'))
      throw new FormatError('may have host= only for the folder of a unix socket, and no other host beside it');
    return [[folder, undefined]];
  }
  const entries = list.split(',');
  if (entries.length > MAX_SERVERS) throw new FormatError(`may name at most ${MAX_SERVERS} hosts`);
  return entries.map((entry) => {
    const [, name, ipv6, port] = /^(?:([^:[\]]+)|\[([^\]]+)\])(?::(.*))?$/.exec(entry) ?? [];
    const host = name ?? ipv6 ?? '';
    if (tryRead(() => readHost(host)) instanceof FormatError) throw new FormatError(EXAMPLE);
    return [host, port];
  });
}

function portIn(text: string): number {
  if (!/^[1-9]\d{0,4}$/.test(text) || Number(text) > 65_535) throw new FormatError('must have a port from 1 to 65535');
  return Number(text);
}

function decoded(text: string): string {
  const plain = /%(?![0-9a-f]{2})|%[01]/i.test(text) ? null : decodeOrNull(text);
  if (plain === null) throw new FormatError('has a % that is no escape of a printable character');
  return plain;
}

function decodeOrNull(text: string): string | null {
  try {
    return decodeURIComponent(text);
  } catch {
    return null;
  }
}
