// One login to PostgreSQL, whose results do not depend on the settings of the server, the role or the environment.
import { connect as connectTo, type Socket } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { Client, type ClientConfig, DatabaseError } from 'pg';
import { avoidAddressOf, isOutdated, nameHasMoved } from '../../http/client/open-connection.ts';
import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { DatabaseAddress, DatabaseServer } from './database-url.ts';
import { passwordOf } from './password.ts';
import { type Connection, type QueryResult, StatementFailed } from './port.ts';

export type Session = Omit<Connection, 'serverStart' | 'hasLostTrust'>;

/** The share of a time limit after which the server gives up, so that its answer comes in time and the session lives on. */
const SERVER_SHARE = 0.85;
/** Milliseconds for a cancellation, and for a goodbye. */
const END_MS = 1_000;
const CANCEL_REQUEST = 80_877_102;

/**
 * These begin each transaction, in the same message. A pooler refuses start-up options, forgets a SET, and may allow only
 * one message for a transaction. Such a message cannot have parameters.
 */
const settings = (limitMs: number): string => `
  SET LOCAL statement_timeout = ${Math.ceil(limitMs * SERVER_SHARE)};
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  SET LOCAL search_path = pg_catalog, pg_temp;
  SET LOCAL lock_timeout = 0;
  SET LOCAL row_security = on;`;

/** A commit waits for a synchronous standby, and warns if that wait is cancelled. */
const SETTINGS_OF_CHANGES = `
  SET LOCAL client_min_messages = warning;
  SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') <> 'remote_apply';`;

class PlainClient extends Client {
  /** `pg` has these from the server. */
  declare readonly processID: number;
  declare readonly secretKey: number;

  /** `pg` would add what PGOPTIONS and PGREPLICATION say. It adds the encoding UTF8 itself. */
  getStartupConf(): object {
    return { user: this.user, database: this.database, application_name: 'dstack' };
  }
}

export const socketPathOf = ({ host, port }: DatabaseServer): string => join(host, `.s.PGSQL.${port}`);

export async function startSession(
  socket: Socket,
  { database, user: named, files }: DatabaseAddress,
  server: DatabaseServer,
  ssl: ConnectionOptions | false,
  loginMs: number,
): Promise<Session> {
  const isLocal = server.host.startsWith('/');
  const login = {
    host: server.host,
    port: server.port,
    database,
    user: named ?? (process.env['PGUSER'] || userInfo().username),
  };
  const peer = isLocal ? { path: socketPathOf(server) } : { host: String(socket.remoteAddress), port: server.port };
  // `pg` would open the socket itself, with a lookup that can hold up others.
  const connect = (): boolean => (process.nextTick(() => socket.emit('connect')), true);
  const config: ClientConfig & { sslnegotiation: string } = {
    ...login,
    ssl,
    // PGSSLNEGOTIATION would otherwise decide this.
    sslnegotiation: 'postgres',
    password: () => passwordOf(login, process.env, files.passfile),
    stream: () => Object.assign(socket, { connect }),
  };
  const client = new PlainClient(config);
  let isBroken = false;
  let warning: string | undefined;
  client.on('error', () => (isBroken = true)).on('end', () => (isBroken = true));
  client.on('notice', ({ code = '', message }) => (warning = code.startsWith('00') ? warning : message));
  const giveUp = (what: string, ms: number): never => {
    isBroken = true;
    avoidAddressOf(socket);
    socket.destroy();
    throw new CommandError('UNAVAILABLE', `no ${what} within ${ms} ms`);
  };
  const send = async (text: string, limitMs: number): Promise<QueryResult> => {
    warning = undefined;
    const results = await client.query(settings(limitMs) + text).catch((error: unknown) => {
      throw error instanceof DatabaseError ? new StatementFailed(error.code ?? '', error.message) : error;
    });
    return { rows: [results].flat().at(-1)?.rows ?? [], warning };
  };
  await withTimeLimit(client.connect(), loginMs, () => giveUp('login', loginMs));
  return {
    query: (text, limitMs) => withTimeLimit(send(text, limitMs), limitMs, () => giveUp('answer', limitMs)),
    change(text, limitMs) {
      const answer = send(SETTINGS_OF_CHANGES + text, limitMs);
      // Neither statement_timeout nor a closed socket ends the wait for a standby. A pooler passes a cancellation on only while the session is open.
      return withTimeLimit(answer, limitMs, () => {
        isBroken = true;
        const request = connectTo(peer).on('error', () => undefined);
        request.write(cancellationOf(client));
        return withTimeLimit(answer, END_MS, () => giveUp('answer', limitMs)).finally(() => request.destroy());
      });
    },
    isUsable: () => !isBroken && !nameHasMoved(socket),
    isOld: () => !isLocal && isOutdated(socket),
    close: () => withTimeLimit(client.end(), END_MS, () => undefined).finally(() => socket.destroy()),
  };
}

/** It needs no login, and so no free slot. Its key is worthless afterwards, since the session ends. */
function cancellationOf({ processID, secretKey }: PlainClient): Buffer {
  const request = Buffer.alloc(16);
  for (const [at, word] of [request.length, CANCEL_REQUEST, processID, secretKey].entries())
    request.writeInt32BE(word, 4 * at);
  return request;
}
