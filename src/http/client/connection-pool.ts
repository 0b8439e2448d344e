// The only module that imports undici. It is loaded on first use: it would be a quarter of an idle agent's memory.
import type { Socket } from 'node:net';
import { callbackify } from 'node:util';
import { Agent, buildConnector, type Dispatcher } from 'undici';
import { destinationOf, EACH_ADDRESS, type OpenTransport } from './transport.js';

/** Milliseconds until a connection must be open. */
const CONNECT_MS = 10_000;

export type ConnectionPool = Pick<Dispatcher, 'request' | 'destroy'>;

/** Keep-alive connections over what `openTransport` opens. TLS is spoken with the server itself, with SNI. */
export function connectionPool(openTransport: OpenTransport | undefined): ConnectionPool {
  const connector = buildConnector({ timeout: CONNECT_MS, ...EACH_ADDRESS });
  const connect = (options: buildConnector.Options): Promise<Socket> =>
    new Promise((resolve, reject) =>
      connector(options, (error, socket) => (error === null ? resolve(socket) : reject(error))),
    );
  const connecting = callbackify(async (options: buildConnector.Options): Promise<Socket> => {
    const socket = (await openTransport?.(destinationOf(options), AbortSignal.timeout(CONNECT_MS))) ?? null;
    if (socket === null) return connect(options);
    return options.protocol === 'http:' ? socket : connect({ ...options, httpSocket: socket });
  });
  return new Agent({
    // Each request has a deadline of its own.
    headersTimeout: 0,
    connect: (options, callback) =>
      connecting(options, (error, socket) => (error === null ? callback(null, socket) : callback(error, null))),
  });
}
