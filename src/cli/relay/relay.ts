import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server } from 'node:http';
import type { Socket } from 'node:net';
import type { ProxyAddress } from '../../lib/config/proxy-address.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { openSocket } from '../../http/client/open-connection.ts';
import { placeSocketFile } from '../../http/listen/unix-socket-file.ts';
import type { OpenVsock } from '../../http/listen/vsock.ts';
import type { Log } from '../../lib/log/log.ts';

export interface RelayOptions {
  /** As the agents name it in `default.core.proxy`. */
  readonly address: ProxyAddress;
  /** Destinations, `host:port` in small letters. */
  readonly allowed: ReadonlySet<string>;
  /** Connections at any one time; further ones are closed at once. */
  readonly maxConnections: number;
  readonly openVsock: OpenVsock;
  readonly log: Log;
}

export interface Relay {
  /** Closes all tunnels. */
  stop(): Promise<void>;
}

/** Milliseconds for a request to arrive, and for its destination to accept. */
const OPEN_MS = 10_000;
/** Milliseconds after which a silent tunnel is closed. */
const IDLE_MS = 600_000;
const MAX_HEADER_BYTES = 8 * 1024;
/** Every client that can connect reaches the allowed destinations, and no others. */
const SOCKET_MODE = 0o666;
const ANY_CID = 0xffff_ffff;
const BACKLOG = 128;

const USAGE = 'This relay opens tunnels (CONNECT) and does nothing else.\n';

/**
 * The way out of an enclave: an HTTP proxy that opens tunnels to a few destinations. It passes on bytes, so TLS ends in
 * the enclave and the relay learns no secret. Rejects with the system's error when it cannot listen.
 */
export async function startRelay({ address, allowed, maxConnections, openVsock, log }: RelayOptions): Promise<Relay> {
  const sockets = new Set<Socket>();
  const track = (socket: Socket): void => {
    sockets.add(socket);
    socket.on('error', () => socket.destroy()).once('close', () => sockets.delete(socket));
  };
  const opening = new OpeningTunnels(maxConnections, allowed.size);
  const tunnel = async (inside: Socket, destination: string, first: Buffer): Promise<void> => {
    const hungUp = new AbortController();
    inside.once('close', () => hungUp.abort());
    try {
      const outside = await opening.count(destination, openTo(destination, hungUp.signal));
      track(outside);
      log.info({ destination }, 'tunnel opened');
      join(inside, outside, first);
    } catch (error) {
      if (hungUp.signal.aborted) return;
      log.warn({ destination, error: messageChain(error) }, 'the destination cannot be reached');
      refuse(inside, '502 the relay cannot reach the destination');
    }
  };
  const server = createServer(
    { maxHeaderSize: MAX_HEADER_BYTES, headersTimeout: OPEN_MS, requestTimeout: OPEN_MS },
    (_request, response) => void response.writeHead(405, { allow: 'CONNECT', connection: 'close' }).end(USAGE),
  );
  server.maxConnections = maxConnections;
  server.on('connection', track);
  server.on('connect', (request: IncomingMessage, inside: Socket, first: Buffer) => {
    const destination = (request.url ?? '').toLowerCase();
    if (!allowed.has(destination)) {
      log.warn({ destination: destination.slice(0, 256) }, 'refused: not an allowed destination');
      return refuse(inside, '403 the relay does not allow this destination');
    }
    if (opening.isCrowded(destination)) {
      log.warn({ destination }, 'refused: too many tunnels wait for this destination');
      return refuse(inside, '503 too many tunnels wait for this destination');
    }
    void tunnel(inside, destination, first);
  });
  const close = await listen(server, { address, maxConnections, openVsock });
  return {
    async stop() {
      const closed = close();
      for (const socket of sockets) socket.destroy();
      await closed;
    },
  };
}

/** Tunnels that wait for their destination. Those for a dead one must not take all of the relay's connections. */
class OpeningTunnels {
  readonly #byDestination = new Map<string, number>();
  readonly #half: number;
  readonly #destinations: number;
  #all = 0;

  constructor(maxConnections: number, destinations: number) {
    this.#half = maxConnections / 2;
    this.#destinations = destinations;
  }

  /** Half of the connections are for any destination, and the other half is shared evenly. */
  isCrowded(destination: string): boolean {
    const hasItsShare = (this.#byDestination.get(destination) ?? 0) >= this.#half / this.#destinations;
    return this.#destinations > 1 && this.#all >= this.#half && hasItsShare;
  }

  async count(destination: string, opened: Promise<Socket>): Promise<Socket> {
    this.#add(destination, 1);
    return opened.finally(() => this.#add(destination, -1));
  }

  #add(destination: string, change: number): void {
    this.#all += change;
    this.#byDestination.set(destination, (this.#byDestination.get(destination) ?? 0) + change);
  }
}

/** @returns closes the server; resolves when its last connection is gone */
async function listen(
  server: Server,
  { address, maxConnections, openVsock }: Pick<RelayOptions, 'address' | 'maxConnections' | 'openVsock'>,
): Promise<() => Promise<void>> {
  const close = (): Promise<void> => new Promise((resolve) => void server.close(() => resolve()));
  const bind = async (where: string | { readonly host: string; readonly port: number }): Promise<void> => {
    server.listen(where);
    await once(server, 'listening');
  };
  switch (address.kind) {
    case 'tcp':
      await bind(address);
      return close;
    case 'unix': {
      const file = await placeSocketFile(address.path, SOCKET_MODE, bind);
      return async () => void (await Promise.all([file.remove(), close()]));
    }
    case 'vsock': {
      const vsockOptions = { cid: ANY_CID, port: address.port, backlog: BACKLOG, maxConnections };
      const vsock = openVsock(vsockOptions, (socket) => {
        server.emit('connection', socket);
        socket.resume();
      });
      // Node starts to enforce the timeouts on 'listening', which a server that is given its sockets never emits.
      server.emit('listening');
      return async () => void (await Promise.all([vsock.close(), close()]));
    }
  }
}

function openTo(destination: string, signal: AbortSignal): Promise<Socket> {
  const colon = destination.lastIndexOf(':');
  const host = destination.slice(0, colon).replace(/^\[|\]$/g, '');
  return openSocket({ host, port: Number(destination.slice(colon + 1)), scheme: 'https' }, { signal, stepMs: OPEN_MS });
}

/** @param first bytes that came with the request */
function join(inside: Socket, outside: Socket, first: Buffer): void {
  outside.allowHalfOpen = true;
  inside.once('close', () => outside.destroy());
  inside.write('HTTP/1.1 200 Connection established\r\n\r\n');
  if (first.length > 0) outside.write(first);
  inside.pipe(outside).pipe(inside);
  outside.setTimeout(IDLE_MS, () => outside.destroy()).once('close', () => inside.destroySoon());
}

function refuse(socket: Socket, status: string): void {
  socket.write(`HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`);
  socket.destroySoon();
}
