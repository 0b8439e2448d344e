import { request as httpRequest, type IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { borrow } from './borrow.ts';
import type { ConnectionPool } from './connection-pool.ts';
import { cancelled } from './host-queue.ts';
import { addressCountOf, avoidAddressOf } from './open-connection.ts';
import { Progress } from './progress.ts';
import { USER_AGENT } from './user-agent.ts';

export interface PooledRequest {
  /** Sent with POST; without a body the method is GET. */
  readonly body?: string | Uint8Array | null | undefined;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** Milliseconds for which a streamed body may stall; by default for ever. */
  readonly idleMs?: number;
  /** True for a connection that carries no other request. */
  readonly isAlone?: boolean;
  /** Asked before each repetition, for callers that count requests or repeat them by themselves. */
  readonly mayRepeat?: () => boolean;
  /** Told of each connection that carries the request. After `avoid`, later requests keep away from its server. */
  readonly onConnection?: (avoid: () => void) => void;
}

/** Stands in for an AbortSignal, which is dear to make for each request. */
export interface Deadline {
  hasEnded: boolean;
  hasTimedOut?: boolean;
  onEnd?: () => void;
  /** Set when the request needs a new connection. */
  progress?: Progress;
  /** That of the name of the last connection. */
  addressCount?: number;
}

/** A server may close a kept connection just as a request leaves. That request is repeated once, on a new connection. */
export async function requestPooled(
  pool: ConnectionPool,
  url: URL,
  request: PooledRequest,
  deadline: Deadline,
): Promise<IncomingMessage> {
  const sendOn = async (socket: Socket, connection: Duplex): Promise<IncomingMessage> => {
    const release = (isReusable: boolean, head?: IncomingMessage): void => {
      if (connection !== socket) connection.destroy();
      if (head?.complete !== true) avoidAddressOf(socket);
      if (request.isAlone && head?.complete === true) pool.letServerClose(socket);
      else if (isReusable && !request.isAlone) pool.keep(url, socket, String(head?.headers['keep-alive']));
      else socket.destroy();
    };
    try {
      if (deadline.hasEnded) throw cancelled();
      deadline.addressCount = addressCountOf(socket);
      request.onConnection?.(() => pool.doubt(url, socket));
      const head = await send(connection, url, request, deadline, release);
      if ((head.statusCode ?? 0) >= 500) pool.doubt(url, socket);
      return head;
    } catch (error) {
      release(false);
      // Other kept connections to a machine that has gone would each cost a request its whole time.
      if (deadline.hasTimedOut === true) pool.dropIdle(url);
      throw error;
    }
  };
  const kept = request.isAlone ? undefined : pool.reuse(url);
  const readBefore = kept?.bytesRead;
  try {
    if (kept !== undefined) return await sendOn(kept, kept);
  } catch (error) {
    if (deadline.hasEnded || kept?.bytesRead !== readBefore || request.mayRepeat?.() === false) throw error;
  }
  const opening = new AbortController();
  const progress = new Progress();
  deadline.onEnd = () => opening.abort(cancelled());
  deadline.progress = progress;
  const { socket, isKept } = request.isAlone
    ? { socket: await pool.connect(url, opening, progress), isKept: false }
    : await pool.connectOrSpare(url, opening, progress);
  progress.begin('answer');
  return sendOn(socket, isKept ? socket : borrow(socket));
}

/** @param release is called when the response has been read or given up */
function send(
  connection: Duplex,
  url: URL,
  { body = null, headers, idleMs, isAlone }: PooledRequest,
  deadline: Deadline,
  release: (isReusable: boolean, head: IncomingMessage) => void,
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    let response: IncomingMessage | undefined;
    let isReusable = false;
    const fail = (error: NodeJS.ErrnoException): void => {
      reject(error);
      // Some servers end a body without a length by a reset.
      if (response?.complete === false && error.code !== 'ECONNRESET') response.destroy(error);
    };
    const closed = (): void => {
      if (response?.complete !== true) fail(new Error('the connection ended before the response did'));
    };
    // With 'free', Node's client says that the connection can carry another request.
    connection.on('close', closed).once('free', () => (isReusable = !connection.destroyed));
    const sent = httpRequest({
      createConnection: () => connection,
      method: body === null ? 'GET' : 'POST',
      path: url.pathname + url.search,
      headers: { host: url.host, 'user-agent': USER_AGENT, connection: isAlone ? 'close' : 'keep-alive', ...headers },
    });
    deadline.onEnd = () => sent.destroy(cancelled());
    sent.on('error', fail).on('response', (head) => {
      if (idleMs !== undefined) limitStalls(connection, head, idleMs);
      const done = (): void => {
        connection.off('close', closed);
        release(isReusable, head);
      };
      // TLS reports a write only at the end of a turn. A quick response can overtake that report, which 'free' awaits.
      head.on('close', () => (isReusable ? done() : setImmediate(done)));
      resolve((response = head));
    });
    sent.end(body);
  });
}

/** The time in which the reader holds the body up does not count. */
function limitStalls(connection: Duplex, response: IncomingMessage, ms: number): void {
  const timer = setInterval(() => {
    if (!connection.isPaused() && !response.complete) connection.destroy(new Error(`the body stalled for ${ms} ms`));
  }, ms).unref();
  const restart = (): void => void timer.refresh();
  connection.on('resume', restart).on('data', restart);
  response.once('close', () => {
    clearInterval(timer);
    connection.off('resume', restart).off('data', restart);
  });
}
