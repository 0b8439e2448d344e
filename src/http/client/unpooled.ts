// Requests whose caller needs the connection itself: RA-TLS judges its certificate and binds evidence to its session.
import { request as httpRequest } from 'node:http';
import type { Socket } from 'node:net';
import { type ConnectionOptions, TLSSocket } from 'node:tls';
import { urlToHttpOptions } from 'node:url';
import { retryAfterMs } from '../../lib/encoding/retry-after.ts';
import { borrow } from './borrow.ts';
import { boundedBytes } from './bounded-body.ts';
import { avoidAddressOf, openSocket, openTls } from './open-connection.ts';
import { defaultRoute } from './route.ts';
import { destinationOf, unixTransport } from './transport.ts';
import { USER_AGENT } from './user-agent.ts';

export interface UnpooledRequest {
  /** Sent with POST; null for GET. */
  readonly body: string | Uint8Array | null;
  readonly headers: Readonly<Record<string, string>>;
  readonly maxBytes: number;
  /** Has the deadline. */
  readonly signal: AbortSignal;
}

export interface UnpooledResponse {
  readonly status: number;
  readonly body: Buffer;
  /** From `Retry-After`, if the server sent it. */
  readonly retryAfterMs?: number;
  /** The header `Date`, if the server sent it. */
  readonly date?: string;
  /** The header `Content-Type`, if the server sent it. */
  readonly contentType?: string;
  /** The header `dstack-replica`, if the server sent it. */
  readonly replica?: string;
  /** Set if the request asked to keep the connection, and the server has agreed. */
  readonly staysOpen?: true;
}

export type ResponseWithCertificate = UnpooledResponse & { readonly certificate: Uint8Array | null };

/**
 * One request on the given connection, which the caller closes.
 * @throws BodyTooLarge, errors of the connection
 */
export async function requestOver(socket: Socket, url: URL, request: UnpooledRequest): Promise<UnpooledResponse> {
  try {
    const response = await exchange(socket, url, request);
    if (response.status >= 500) avoidAddressOf(socket);
    return response;
  } catch (error) {
    avoidAddressOf(socket);
    throw error;
  }
}

function exchange(
  socket: Socket,
  url: URL,
  { body, headers, maxBytes, signal }: UnpooledRequest,
): Promise<UnpooledResponse> {
  const connection = borrow(socket);
  return new Promise<UnpooledResponse>((resolve, reject) => {
    const { path, auth } = urlToHttpOptions(url);
    const request = httpRequest({
      createConnection: () => connection,
      method: body === null ? 'GET' : 'POST',
      path,
      auth,
      headers: { Host: url.host, 'User-Agent': USER_AGENT, ...headers },
      signal,
    });
    // There is no other event when the server changes to another protocol.
    const closed = (): void => reject(new Error('the connection ended'));
    request.on('error', reject).once('close', closed);
    request.once('response', (response) => {
      request.off('close', closed);
      const {
        'retry-after': after = '',
        date = '',
        'content-type': contentType,
        'dstack-replica': replica,
      } = response.headers;
      const pause = retryAfterMs({ 'retry-after': after, date });
      const head = { status: response.statusCode ?? 0, ...(pause === null ? {} : { retryAfterMs: pause }) };
      // Node takes an answer without a length for complete however it ends, so the request's errors still count.
      boundedBytes(response, maxBytes, Number(response.headers['content-length'])).then(
        (bytes) =>
          resolve({
            ...head,
            ...(date === '' ? {} : { date }),
            ...(contentType !== undefined && { contentType }),
            ...(typeof replica === 'string' && { replica }),
            ...(request.shouldKeepAlive && { staysOpen: true }),
            body: bytes,
          }),
        reject,
      );
    });
    request.end(body ?? '');
  }).finally(() => connection.destroy());
}

/**
 * A new connection, which resumes no TLS session. The caller judges the server's certificate.
 * @param socketPath a unix socket to use in place of the URL's host
 */
export function connectUnverified(url: URL, signal: AbortSignal, socketPath: string | null = null): Promise<Socket> {
  return connect(url, socketPath, signal);
}

/** One request on the given connection, which is then closed. @throws as `requestOver` */
export async function lastRequestOver(
  socket: Socket,
  url: URL,
  request: UnpooledRequest,
): Promise<ResponseWithCertificate> {
  const certificate = certificateOf(socket);
  try {
    return { ...(await requestOver(socket, url, request)), certificate };
  } finally {
    socket.destroy();
  }
}

/** The server's certificate, DER; null without TLS. */
export function certificateOf(socket: Socket): Uint8Array | null {
  return socket instanceof TLSSocket ? Uint8Array.from(socket.getPeerCertificate().raw ?? []) : null;
}

/** The CAs and the name check that authenticate a server. */
export type ServerAuthority = Required<Pick<ConnectionOptions, 'ca' | 'checkServerIdentity'>>;

/** The server's certificate was refused, and nothing was sent. */
export class ServerNotTrusted extends Error {}

/** A new connection to an https URL, whose server's certificate has verified. @throws ServerNotTrusted */
export async function connectVerified(url: URL, signal: AbortSignal, authority: ServerAuthority): Promise<Socket> {
  const socket = await connect(url, null, signal, authority);
  if (socket instanceof TLSSocket && socket.authorized) return socket;
  socket.destroy();
  if (socket instanceof TLSSocket) throw new ServerNotTrusted(String(socket.authorizationError));
  throw new TypeError('the URL must begin with https://');
}

async function connect(
  url: URL,
  path: string | null,
  signal: AbortSignal,
  authority?: ServerAuthority,
): Promise<Socket> {
  if (!/^https?:$/.test(url.protocol)) throw new TypeError('the URL must begin with http:// or https://');
  const to = destinationOf(url);
  const options = { signal, openTransport: path === null ? defaultRoute() : unixTransport(path) };
  if (to.scheme === 'http') return openSocket(to, options);
  return openTls(to, { ...authority, rejectUnauthorized: false }, options);
}
