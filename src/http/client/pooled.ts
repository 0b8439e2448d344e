import { request as httpRequest, type IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { borrow } from './borrow.js';
import type { ConnectionPool } from './connection-pool.js';
import { cancelled } from './host-queue.js';

export interface PooledRequest {
  /** Sent with POST; without a body the method is GET. */
  readonly body?: string | Uint8Array | null | undefined;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** Milliseconds for which a streamed body may stall; by default for ever. */
  readonly idleMs?: number;
  /** Asked before each repetition, for callers that count requests or repeat them by themselves. */
  readonly mayRepeat?: () => boolean;
}

/** A server may close a kept connection just as a request leaves. That request is repeated once, on a new connection. */
export async function requestPooled(
  pool: ConnectionPool,
  url: URL,
  request: PooledRequest,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const kept = await pool.reuse(url);
  const readBefore = kept?.bytesRead;
  try {
    if (kept !== undefined) return await requestOn(kept, pool, url, request, signal);
  } catch (error) {
    if (signal.aborted || kept?.bytesRead !== readBefore || request.mayRepeat?.() === false) throw error;
  }
  return requestOn(await pool.connect(url), pool, url, request, signal);
}

/** The connection goes to the pool only when the whole response has been read. */
async function requestOn(
  socket: Socket,
  pool: ConnectionPool,
  url: URL,
  request: PooledRequest,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const connection = borrow(socket);
  const discard = (): void => void socket.destroy();
  connection.on('close', discard);
  try {
    signal.throwIfAborted();
    signal.addEventListener('abort', () => connection.destroy(cancelled()));
    const response = await send(connection, url, request);
    if (request.idleMs !== undefined) limitStalls(connection, response, request.idleMs);
    // With this event, Node's client says that the connection can carry another request.
    connection.once('free', () => {
      if (connection.destroyed) return;
      connection.off('close', discard).destroy();
      pool.keep(url, socket, response.headersDistinct['keep-alive']?.[0]);
    });
    // Otherwise it would stay open for as long as the server likes.
    response.once('close', () => setImmediate(() => connection.destroy()));
    return response;
  } catch (error) {
    discard();
    throw error;
  }
}

function send(connection: Duplex, url: URL, { body = null, headers }: PooledRequest): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    let response: IncomingMessage | undefined;
    const fail = (error: NodeJS.ErrnoException): void => {
      reject(error);
      // Some servers end a body without a length by a reset.
      if (response?.complete === false && error.code !== 'ECONNRESET') response.destroy(error);
    };
    connection.once(
      'close',
      () => response?.complete || fail(new Error('the connection ended before the response did')),
    );
    httpRequest({
      createConnection: () => connection,
      method: body === null ? 'GET' : 'POST',
      path: url.pathname + url.search,
      headers: { host: url.host, connection: 'keep-alive', ...headers },
    })
      .on('error', fail)
      .once('response', (head) => resolve((response = head)))
      .end(body);
  });
}

/** The time in which the reader holds the body up does not count. */
function limitStalls(connection: Duplex, response: IncomingMessage, ms: number): void {
  const timer = setInterval(() => {
    if (!connection.isPaused() && !response.complete) connection.destroy(new Error(`the body stalled for ${ms} ms`));
  }, ms).unref();
  const restart = (): void => void timer.refresh();
  connection.on('resume', restart).on('data', restart);
  response.once('close', () => clearInterval(timer));
}
