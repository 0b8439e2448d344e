// Node's own Agent cannot be given a connection whose certificate was checked first: see `borrow`.
import type { Socket } from 'node:net';
import { type PeerCertificate, type SecureContext, TLSSocket } from 'node:tls';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { isCertificateRefused, noResponse, withIssuer } from './failures.ts';
import { cancelled } from './host-queue.ts';
import { avoidAddressOf, isOutdated, mayStandIn, openSocket, openTls } from './open-connection.ts';
import type { Progress } from './progress.ts';
import { destinationOf, type OpenTransport } from './transport.ts';

/** Milliseconds for which a connection may idle. It must close here before the server closes it under a request. */
const IDLE_MS = { unlessTold: 4_000, margin: 2_000, most: 600_000 };
const TCP_PROBE_MS = 60_000;
/** Milliseconds in which a server may close a connection first. */
const CLOSE_MS = 1_000;
/** Milliseconds for which a request waits for a new connection while a spare could carry it. */
const REPLACEMENT_MS = 1_000;
/** Milliseconds after that in which spares carry requests at once. */
const REPRIEVE_MS = 5_000;
const ORIGINS = { capacity: 100, maxKeyLength: 300 };

class NotPinned extends Error {}

interface Idle {
  readonly origin: string;
  readonly socket: Socket;
  /** Takes it out of the pool. */
  readonly leave: () => void;
}

/**
 * Keep-alive connections over what `openTransport` opens. TLS is spoken with the server itself, with SNI. A connection that
 * is outdated, or whose server has failed, is a spare: it carries requests only while no new one can be had.
 */
export class ConnectionPool {
  readonly #openTransport: OpenTransport | undefined;
  readonly #pin: string | null;
  readonly #authorities: SecureContext | undefined;
  readonly #sockets = new Set<Socket>();
  readonly #idle: Idle[] = [];
  /** TLS sessions by origin. Node gives out none before the certificate has verified. */
  readonly #sessions = new BoundedMap<Buffer>(ORIGINS);
  /** By origin, the end of the last certificate in unix milliseconds, since a resumed session shows none. */
  readonly #lastCertificates = new BoundedMap<{ readonly end: number }>(ORIGINS);
  readonly #certificateEnds = new WeakMap<Socket, number>();
  readonly #doubted = new WeakSet<Socket>();
  /** By origin, until when no new connection is tried in place of a spare. */
  readonly #reprieves = new BoundedMap<{ readonly until: number }>(ORIGINS);
  /** One for each connection that is being opened. */
  readonly #opening = new Set<AbortController>();
  #isClosed = false;

  /**
   * @param pin as in `HttpRequest`, for every connection of this pool
   * @param authorities has the only CAs that count; by default those of Node
   */
  constructor(openTransport: OpenTransport | undefined, pin: string | null, authorities?: SecureContext) {
    this.#openTransport = openTransport;
    this.#pin = pin;
    this.#authorities = authorities;
  }

  get hasPinnedCas(): boolean {
    return this.#authorities !== undefined;
  }

  /** A kept connection, if there is one. The caller destroys it, or gives it back to `keep`. */
  reuse(url: URL): Socket | undefined {
    const kept = this.#take(url, (socket) => !this.#isSpare(socket));
    if (kept !== undefined) return kept;
    for (const { socket } of this.#idle) if (this.#isSpare(socket) && !this.#mayStandIn(socket)) socket.destroy();
    const isReprieved = performance.now() < (this.#reprieves.get(url.origin)?.until ?? 0);
    return isReprieved ? this.#take(url, () => true) : undefined;
  }

  /**
   * Call this when the server has failed on a connection. The next request gets a new one, to another address if the name
   * has one. Behind a balancer, nothing tells which of the other connections lead to that server.
   */
  doubt({ origin }: URL, failed: Socket): void {
    avoidAddressOf(failed);
    this.#doubted.add(failed);
    this.#reprieves.delete(origin);
    const address = failed.remoteAddress;
    for (const { origin: its, socket } of this.#idle)
      if (its === origin && (address === undefined || socket.remoteAddress === address)) this.#doubted.add(socket);
  }

  /** As `connect`, but gives a spare if the server takes no new connection, or takes long. */
  async connectOrSpare(
    url: URL,
    opening: AbortController,
    progress: Progress,
  ): Promise<{ readonly socket: Socket; readonly isKept: boolean }> {
    const isSpare = (socket: Socket): boolean => this.#isSpare(socket);
    const connecting = this.connect(url, opening, progress).then(
      (socket) => {
        this.#reprieves.delete(url.origin);
        this.#take(url, isSpare)?.destroy();
        return socket;
      },
      (error: unknown) => {
        // An old connection must not hide that its server can no longer prove itself.
        if (error instanceof NotPinned || isCertificateRefused(noResponse(error)))
          for (const { origin, socket } of this.#idle) if (origin === url.origin && isSpare(socket)) socket.destroy();
        throw error;
      },
    );
    if (!this.#idle.some(({ origin }) => origin === url.origin)) return { socket: await connecting, isKept: false };
    const opened = await withTimeLimit(connecting, REPLACEMENT_MS, () => undefined).catch(() => undefined);
    const isWanted = opened === undefined && !opening.signal.aborted;
    const spare = isWanted ? this.#take(url, (socket) => this.#mayStandIn(socket)) : undefined;
    if (spare === undefined) return { socket: await connecting, isKept: false };
    this.#reprieves.set(url.origin, { until: performance.now() + REPRIEVE_MS });
    connecting.then(
      (late) => this.keep(url, late),
      () => undefined,
    );
    return { socket: spare, isKept: true };
  }

  #take({ origin }: URL, isFit: (socket: Socket) => boolean): Socket | undefined {
    const idle = this.#idle.findLast((one) => one.origin === origin && one.socket.writable && isFit(one.socket));
    idle?.leave();
    return idle?.socket.ref();
  }

  #isSpare(socket: Socket): boolean {
    return this.#doubted.has(socket) || isOutdated(socket);
  }

  #mayStandIn(socket: Socket): boolean {
    return mayStandIn(socket) && Date.now() < (this.#certificateEnds.get(socket) ?? Infinity);
  }

  #noteCertificateEnd({ origin }: URL, socket: TLSSocket): void {
    const end = socket.getPeerX509Certificate()?.validTo;
    if (end !== undefined) this.#lastCertificates.set(origin, { end: Date.parse(end) });
    this.#certificateEnds.set(socket, this.#lastCertificates.get(origin)?.end ?? 0);
  }

  /** @param hint the header `Keep-Alive` of the last response */
  keep({ origin }: URL, socket: Socket, hint = ''): void {
    const seconds = /timeout=(\d+)/.exec(hint)?.[1];
    const ms = seconds === undefined ? IDLE_MS.unlessTold : Number(seconds) * 1000 - IDLE_MS.margin;
    if (ms <= 0 || !socket.writable || !mayStandIn(socket)) return void socket.destroy();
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

  /**
   * Ends a connection that the server was asked to close. The side that closes first keeps its port for a minute, and
   * a client with a connection for each request would run out of ports.
   */
  letServerClose(socket: Socket): void {
    if (socket.destroyed) return;
    const timer = setTimeout(() => socket.destroy(), CLOSE_MS).unref();
    socket.once('close', () => clearTimeout(timer));
    socket.unref().resume();
  }

  dropIdle({ origin }: URL): void {
    for (const idle of this.#idle) if (idle.origin === origin) idle.socket.destroy();
  }

  close(): void {
    this.#isClosed = true;
    for (const opening of this.#opening) opening.abort(cancelled());
    for (const socket of this.#sockets) socket.destroy(cancelled());
  }

  /**
   * A new connection whose server is authenticated. The caller treats it as one of `reuse`.
   * @param opening ends the attempt; `close` aborts it too
   */
  async connect(url: URL, opening: AbortController, progress: Progress): Promise<Socket> {
    if (this.#isClosed) throw cancelled();
    this.#opening.add(opening);
    const socket = await this.#open(url, opening.signal, progress).finally(() => this.#opening.delete(opening));
    this.#sockets.add(socket);
    socket.once('close', () => this.#sockets.delete(socket));
    try {
      if (this.#isClosed) throw cancelled();
      if (this.#pin !== null) checkPin(socket, this.#pin);
      else if (socket instanceof TLSSocket) this.#noteCertificateEnd(url, socket);
      return socket.setNoDelay().setKeepAlive(true, TCP_PROBE_MS);
    } catch (error) {
      avoidAddressOf(socket);
      socket.destroy();
      throw error;
    }
  }

  async #open(url: URL, signal: AbortSignal, progress: Progress): Promise<Socket> {
    const to = destinationOf(url);
    const options = { openTransport: this.#openTransport, signal, progress };
    if (to.scheme === 'http') return openSocket(to, options);
    const tls = {
      session: this.#sessions.get(url.origin),
      secureContext: this.#authorities,
      ALPNProtocols: ['http/1.1'],
      // Left out, the check would obey NODE_TLS_REJECT_UNAUTHORIZED.
      rejectUnauthorized: this.#pin === null,
    };
    // A resumed session shows no certificate to compare with a pin.
    if (this.#pin !== null) return openTls(to, tls, options);
    const onSession = (session: Buffer): void => void this.#sessions.set(url.origin, session);
    if (!this.hasPinnedCas) return openTls(to, tls, { ...options, onSession });
    let shown: Partial<PeerCertificate> = {};
    return openTls(to, tls, { ...options, onSession, onCertificate: (one) => (shown = one) }).catch(
      (error: unknown) => {
        throw withIssuer(error, shown);
      },
    );
  }
}

function checkPin(socket: Socket, pin: string): void {
  const certificate = socket instanceof TLSSocket ? socket.getPeerX509Certificate() : undefined;
  const found = certificate?.fingerprint256.replaceAll(':', '').toLowerCase() ?? 'none';
  if (found !== pin)
    throw new NotPinned(`the server's certificate is not the pinned one: its SHA-256 fingerprint is ${found}`);
}
