// A connection to the primary of a PostgreSQL database. `pg` is loaded only through this file, and lean builds leave it out.
import type { Socket } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import { DatabaseError } from 'pg';
import { avoidAddressOf, openSocket } from '../../http/client/open-connection.ts';
import { connectUnix } from '../../http/client/transport.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { DatabaseAddress, DatabaseServer } from './database-url.ts';
import type { Connection } from './port.ts';
import { socketPathOf, startSession } from './session.ts';
import { tlsOf } from './tls-options.ts';

/** Milliseconds for the connection, and again for the login. A KMS waits 10 s, in which the next server must get its turn. */
const STEP_MS = 3_000;
/** Milliseconds for a whole attempt. A lookup may take 5 s for each silent name server. */
const ATTEMPT_MS = 20_000;
/** Addresses of one name that are tried while they lead to standbys. */
const MAX_ADDRESSES = 4;

/** The server that was the primary last. It comes first. */
const lastPrimary = new WeakMap<DatabaseAddress, DatabaseServer>();

class Standby extends CommandError {}
/** It may be a former primary. */
class ReadOnly extends CommandError {}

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
      ? await connectUnix(socketPathOf(server))
      : await openSocket({ host, port, scheme: 'http' }, { signal: AbortSignal.timeout(ATTEMPT_MS), stepMs: STEP_MS });
    const isRepeated = tried.has(socket.remoteAddress) || tried.size === MAX_ADDRESSES;
    tried.add(socket.remoteAddress);
    try {
      return await logIn(socket, address, server, tls);
    } catch (error) {
      avoidAddressOf(socket);
      socket.destroy();
      if (!(error instanceof Standby || error instanceof ReadOnly) || isRepeated) throw error;
    }
  }
}

/** A session that the server ends for being idle could lose its slot, or an edit. */
const ABOUT = `
  SELECT set_config('idle_session_timeout', '0', false) WHERE current_setting('idle_session_timeout', true) <> '0';
  SELECT pg_is_in_recovery() AS standby, current_setting('transaction_read_only') = 'on' AS "readOnly",
    extract(epoch FROM pg_postmaster_start_time())::text AS start`;

async function logIn(
  socket: Socket,
  address: DatabaseAddress,
  server: DatabaseServer,
  tls: ConnectionOptions | false,
): Promise<Connection> {
  const session = await startSession(socket, address, server, tls, STEP_MS);
  const [about] = (await session.query(ABOUT, STEP_MS)).rows;
  if (about?.['standby'] !== false) throw new Standby('UNAVAILABLE', 'it is a standby, which may lack a revocation');
  if (address.mustBeWritable && about['readOnly'] !== false)
    throw new ReadOnly(
      'UNAVAILABLE',
      'it is read-only for this login, and the URL has target_session_attrs=read-write',
    );
  return { ...session, serverStart: String(about['start']), hasLostTrust: () => hasLostCa(address, tls) };
}

function hasLostCa(address: DatabaseAddress, earlier: ConnectionOptions | false): boolean {
  const casIn = (tls: ConnectionOptions | false): string[] =>
    String(tls && tls.ca)
      .replaceAll(/\s/g, '')
      .match(/(?<=CERTIFICATE-----)[^-]+(?=-----END)/g) ?? [];
  try {
    const present = new Set(casIn(tlsOf(address)));
    return casIn(earlier).some((ca) => !present.has(ca));
  } catch {
    // Deleting the file is a way to withdraw its CA.
    return true;
  }
}
