// A connection to the primary of a PostgreSQL database. Only this file loads `pg`, and lean builds leave it out.
import type { Socket } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { Client, DatabaseError } from 'pg';
import pgpass from 'pgpass';
import { avoidAddressOf, isOutdated, openSocket } from '../../../http/client/open-connection.js';
import { connectUnix } from '../../../http/client/transport.js';
import { withTimeLimit } from '../../../lib/async/time-limit.js';
import { messageChain } from '../../../lib/errors/base.js';
import { CommandError } from '../../../lib/errors/command-error.js';
import type { DatabaseAddress, DatabaseServer } from './database-url.js';
import { type Connection, StatementFailed } from './port.js';
import { tlsOf } from './tls-options.js';

/** Milliseconds for the connection, and again for the login. A KMS waits 10 s, in which the next server must get its turn. */
const STEP_MS = 3_000;
/** Milliseconds for a whole attempt. A lookup may take 5 s for each silent name server. */
const ATTEMPT_MS = 20_000;
/** Addresses of one name that are tried while they lead to standbys. */
const MAX_ADDRESSES = 4;

/** The server that was the primary last. It comes first. */
const lastPrimary = new WeakMap<DatabaseAddress, DatabaseServer>();

class Standby extends CommandError {}

/** @throws CommandError UNAVAILABLE; REFUSED if a server refuses the login; USAGE for a file that cannot be used */
export async function connectToPrimary(address: DatabaseAddress): Promise<Connection> {
  const last = lastPrimary.get(address);
  const tls = tlsOf(address);
  const failures = new Map<DatabaseServer, unknown>();
  for (const server of address.servers.toSorted((a, b) => Number(b === last) - Number(a === last))) {
    try {
      const connection = await connectToServer(address, server, server.hasTls && tls);
      lastPrimary.set(address, server);
      return connection;
    } catch (error) {
      failures.set(server, error);
    }
  }
  throw noPrimary(failures);
}

/**
 * For an edit. The instances may read the other primary, so the edit would not be in force.
 * @throws as `connectToPrimary`
 */
export async function connectToOnlyPrimary(
  address: DatabaseAddress,
  warn: (text: string) => void,
): Promise<Connection> {
  const tls = tlsOf(address);
  const failures = new Map<DatabaseServer, unknown>();
  const attempts = address.servers.map((server) =>
    connectToServer(address, server, server.hasTls && tls).catch((error: unknown) => void failures.set(server, error)),
  );
  const [first, ...others] = (await Promise.all(attempts)).filter((one) => one !== undefined);
  await Promise.all(others.map((one) => one.close()));
  if (first === undefined) throw noPrimary(failures);
  for (const [{ host, port }, error] of failures)
    if (!(error instanceof Standby))
      warn(
        `${host}, port ${port}, was not checked (${reasonOf(error)}). If that server is a primary too, instances that read it do not get this edit`,
      );
  if (others.every(({ serverStart }) => serverStart === first.serverStart)) return first;
  await first.close();
  throw new CommandError(
    'UNAVAILABLE',
    'the URL of the policy database names more than one primary, so nothing was changed. Stop the former primary',
  );
}

function noPrimary(failures: ReadonlyMap<DatabaseServer, unknown>): CommandError {
  const reasons = [...failures].map(([{ host, port }, error]) => `${host}, port ${port}: ${reasonOf(error)}`);
  const code = [...failures.values()].some(refusesLogin) ? 'REFUSED' : 'UNAVAILABLE';
  return new CommandError(code, `the policy database cannot be used: ${reasons.join('; ')}`);
}

/** Node's advice about an unknown CA would have no effect here. */
const reasonOf = (error: unknown): string =>
  messageChain(error).replace(/; if the root CA is installed.*/, ': check the CA in sslrootcert');

/** PostgreSQL's classes for a wrong login, an unknown database and a missing right. */
function refusesLogin(error: unknown): boolean {
  if (error instanceof DatabaseError) return /^(28|3D|42501)/.test(error.code ?? '');
  return error instanceof CommandError && error.code === 'REFUSED';
}

/** One name may have the addresses of the primary and of its standbys. */
async function connectToServer(
  address: DatabaseAddress,
  server: DatabaseServer,
  tls: ConnectionOptions | false,
): Promise<Connection> {
  const { host, port } = server;
  const tried = new Set<string | undefined>();
  for (;;) {
    const socket = host.startsWith('/')
      ? await connectUnix(join(host, `.s.PGSQL.${port}`))
      : await openSocket({ host, port, scheme: 'http' }, { signal: AbortSignal.timeout(ATTEMPT_MS), stepMs: STEP_MS });
    const isRepeated = tried.has(socket.remoteAddress) || tried.size === MAX_ADDRESSES;
    tried.add(socket.remoteAddress);
    try {
      return await logIn(socket, address, server, tls);
    } catch (error) {
      avoidAddressOf(socket);
      socket.destroy();
      if (!(error instanceof Standby) || isRepeated) throw error;
    }
  }
}

async function logIn(
  socket: Socket,
  { database, user: named }: DatabaseAddress,
  { host, port }: DatabaseServer,
  ssl: ConnectionOptions | false,
): Promise<Connection> {
  const user = named ?? (process.env['PGUSER'] || userInfo().username);
  const login = { host: host.startsWith('/') ? 'localhost' : host, port, database, user };
  // `pg` would open the socket itself, with a lookup that can hold up others.
  const connect = (): boolean => (process.nextTick(() => socket.emit('connect')), true);
  const client = new Client({
    ...login,
    ssl,
    password: () => passwordOf(login),
    stream: () => Object.assign(socket, { connect }),
    application_name: 'dstack',
  });
  let isBroken = false;
  let warning: string | undefined;
  client.on('error', () => (isBroken = true)).on('end', () => (isBroken = true));
  client.on('notice', ({ code = '', message }) => (warning = code.startsWith('00') ? warning : message));
  const within = <T>(ms: number, what: string, work: Promise<T>): Promise<T> =>
    withTimeLimit(work, ms, () => {
      isBroken = true;
      avoidAddressOf(socket);
      socket.destroy();
      throw new CommandError('UNAVAILABLE', `no ${what} within ${ms} ms`);
    });
  const connection: Omit<Connection, 'serverStart'> = {
    async query(text, values, limitMs) {
      warning = undefined;
      const result = await within(limitMs, 'answer', client.query(text, [...values])).catch((error: unknown) => {
        throw error instanceof DatabaseError ? new StatementFailed(error.code ?? '', error.message) : error;
      });
      return { rows: result.rows, warning };
    },
    isUsable: () => !isBroken && (host.startsWith('/') || !isOutdated(socket)),
    close: () => withTimeLimit(client.end(), 1_000, () => undefined).finally(() => socket.destroy()),
  };
  await within(STEP_MS, 'login', client.connect());
  const about = 'SELECT pg_is_in_recovery() AS standby, extract(epoch FROM pg_postmaster_start_time()) AS start';
  const { rows } = await connection.query(about, [], STEP_MS);
  if (rows[0]?.['standby'] !== false) throw new Standby('UNAVAILABLE', 'it is a standby, which may lack a revocation');
  return { ...connection, serverStart: String(rows[0]['start']) };
}

async function passwordOf(login: Parameters<typeof pgpass>[0]): Promise<string> {
  const password =
    process.env['PGPASSWORD'] || (await new Promise<string | undefined>((found) => pgpass(login, found)));
  if (password) return password;
  throw new CommandError(
    'REFUSED',
    `it asks for the password of ${login.user}: put that into ~/.pgpass or the file in PGPASSFILE, with mode 0600`,
  );
}
