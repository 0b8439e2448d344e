// Node's own Agent cannot be given a connection whose certificate was checked first: see `borrow`.
import { once } from 'node:events';
import { connect as netConnect, type Socket } from 'node:net';
import { connect as tlsConnect, TLSSocket } from 'node:tls';
import { BoundedMap } from '../../lib/async/bounded-map.js';
import { cancelled } from './host-queue.js';
import { destinationOf, EACH_ADDRESS, type OpenTransport } from './transport.js';
import { serverName } from './unpooled.js';

/** Milliseconds until a connection must be open. */
const CONNECT_MS = 10_000;
/** Milliseconds for which a connection may idle. It must close here before the server closes it under a request. */
const IDLE_MS = { unlessTold: 4_000, margin: 2_000, most: 600_000 };
const TCP_PROBE_MS = 60_000;

interface Idle {
  readonly origin: string;
  readonly socket: Socket;
  /** Takes it out of the pool. */
  readonly leave: () => void;
}

/** Keep-alive connections over what `openTransport` opens. TLS is spoken with the server itself, with SNI. */
export class ConnectionPool {
  readonly #openTransport: OpenTransport | undefined;
  readonly #pin: string | null;
  readonly #sockets = new Set<Socket>();
  readonly #idle: Idle[] = [];
  /** TLS sessions by origin. Node gives out none before the certificate has verified. */
  readonly #sessions = new BoundedMap<Buffer>({ capacity: 100, maxKeyLength: 300 });
  #isClosed = false;

  /** @param pin as in `HttpRequest`, for every connection of this pool */
  constructor(openTransport: OpenTransport | undefined, pin: string | null) {
    this.#openTransport = openTransport;
    this.#pin = pin;
  }

  /** A kept connection, if there is one. The caller destroys it, or gives it back to `keep`. */
  reuse({ origin }: URL): Socket | undefined {
    const idle = this.#idle.findLast((one) => one.origin === origin && one.socket.writable);
    idle?.leave();
    return idle?.socket.ref();
  }

  /** @param hint the header `Keep-Alive` of the last response */
  keep({ origin }: URL, socket: Socket, hint = ''): void {
    const seconds = /timeout=(\d+)/.exec(hint)?.[1];
    const ms = seconds === undefined ? IDLE_MS.unlessTold : Number(seconds) * 1000 - IDLE_MS.margin;
    if (ms <= 0 || !socket.writable) return void socket.destroy();
    const drop = (): void => void socket.destroy();
    const timer = setTimeout(drop, Math.min(ms, IDLE_MS.most)).unref();
    const leave = (): void => {
      clearTimeout(timer);
      socket.off('data', drop).off('end', drop).off('close', leave);
      this.#idle.splice(this.#idle.lastIndexOf(idle), 1);
    };
    const idle = { origin, socket, leave };
    this.#idle.push(idle);
    socket.on('data', drop).on('end', drop).on('close', leave).unref().resume();
  }

  close(): void {
    this.#isClosed = true;
    for (const socket of this.#sockets) socket.destroy(cancelled());
  }

  /** A new connection whose server is authenticated. The caller treats it as one of `reuse`. */
  async connect(url: URL): Promise<Socket> {
    if (this.#isClosed) throw cancelled();
    const to = destinationOf(url);
    const tunnel = await this.#openTransport?.(to, AbortSignal.timeout(CONNECT_MS));
    const address = { host: to.host, port: to.port, ...EACH_ADDRESS };
    const socket =
      to.scheme === 'http'
        ? (tunnel ?? netConnect(address))
        : tlsConnect({
            ...address,
            ...serverName(to.host),
            socket: tunnel ?? undefined,
            session: this.#sessions.get(url.origin),
            ALPNProtocols: ['http/1.1'],
            // Left out, the check would obey NODE_TLS_REJECT_UNAUTHORIZED.
            rejectUnauthorized: this.#pin === null,
          });
    // A resumed session shows no certificate to compare with a pin.
    if (this.#pin === null) socket.on('session', (session: Buffer) => this.#sessions.set(url.origin, session));
    this.#sockets.add(socket);
    socket.on('error', () => undefined).once('close', () => this.#sockets.delete(socket));
    const late = setTimeout(() => socket.destroy(new Error(`no connection within ${CONNECT_MS} ms`)), CONNECT_MS);
    try {
      if (this.#isClosed) throw cancelled();
      if (socket !== tunnel) await once(socket, to.scheme === 'http' ? 'connect' : 'secureConnect');
      if (this.#pin !== null) checkPin(socket, this.#pin);
      return socket.setNoDelay().setKeepAlive(true, TCP_PROBE_MS);
    } catch (error) {
      socket.destroy();
      throw error;
    } finally {
      clearTimeout(late);
    }
  }
}

function checkPin(socket: Socket, pin: string): void {
  const certificate = socket instanceof TLSSocket ? socket.getPeerX509Certificate() : undefined;
  const found = certificate?.fingerprint256.replaceAll(':', '').toLowerCase() ?? 'none';
  if (found !== pin)
    throw new Error(`the server's certificate is not the pinned one: its SHA-256 fingerprint is ${found}`);
}
