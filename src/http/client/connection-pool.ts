// The only module that imports undici. It is loaded on first use: it would be a quarter of an idle agent's memory.
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { callbackify } from 'node:util';
import { Agent, buildConnector, type Dispatcher } from 'undici';
import { destinationOf, EACH_ADDRESS, type OpenTransport } from './transport.js';

/** Milliseconds until a connection must be open. */
const CONNECT_MS = 10_000;

export type ConnectionPool = Pick<Dispatcher, 'request' | 'destroy'>;

/**
 * Keep-alive connections over what `openTransport` opens. TLS is spoken with the server itself, with SNI.
 * @param pin as in `HttpRequest`, for every connection of this pool
 */
export function connectionPool(openTransport: OpenTransport | undefined, pin: string | null): ConnectionPool {
  // Left out, the check would obey NODE_TLS_REJECT_UNAUTHORIZED. A resumed session shows no certificate.
  const pinning = pin === null ? { rejectUnauthorized: true } : { rejectUnauthorized: false, maxCachedSessions: 0 };
  const connector = buildConnector({ timeout: CONNECT_MS, ...EACH_ADDRESS, ...pinning });
  const connect = (options: buildConnector.Options): Promise<Socket> =>
    new Promise((resolve, reject) =>
      connector(options, (error, socket) => (error === null ? resolve(socket) : reject(error))),
    );
  const open = async (options: buildConnector.Options): Promise<Socket> => {
    const socket = (await openTransport?.(destinationOf(options), AbortSignal.timeout(CONNECT_MS))) ?? null;
    if (socket === null) return connect(options);
    return options.protocol === 'http:' ? socket : connect({ ...options, httpSocket: socket });
  };
  const connecting = callbackify(async (options: buildConnector.Options) => checkPin(await open(options), pin));
  return new Agent({
    // Each request has a deadline of its own.
    headersTimeout: 0,
    connect: (options, callback) =>
      connecting(options, (error, socket) => (error === null ? callback(null, socket) : callback(error, null))),
  });
}

/** Runs before the pool gets the connection, so nothing is sent to another server. */
function checkPin(socket: Socket, pin: string | null): Socket {
  if (pin === null) return socket;
  const certificate = socket instanceof TLSSocket ? socket.getPeerX509Certificate() : undefined;
  const found = certificate?.fingerprint256.replaceAll(':', '').toLowerCase() ?? 'none';
  if (found === pin) return socket;
  socket.destroy();
  throw new Error(`the server's certificate is not the pinned one: its SHA-256 fingerprint is ${found}`);
}
