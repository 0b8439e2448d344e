import { once } from 'node:events';
import type { Server, Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { type Peer, unattested } from '../caller/caller.ts';
import { fairnessKey } from '../caller/peer-key.ts';
import type { CallerIdentification, PeerInfo } from '../caller/peer-info.ts';
import { isGrpcJava, withMaskedAuthority } from './grpc-java.ts';
import { DEFAULT_LISTEN_LIMITS, type ListenLimits, type ListenOptions } from './listener.ts';
import { detectProtocol } from './preface.ts';
import { type Place, Places } from './places.ts';
import { type DrainState, SocketConnection } from './socket-connection.ts';
import { WireServers } from './wire-servers.ts';

/** Milliseconds between looks for connections that have become idle while stopping. */
const RECHECK_MS = 50;
/** Milliseconds between two rounds of telling HTTP/2 clients to leave, while new ones are still served. */
const AWAY_MS = 5_000;

/** Milliseconds that a client which had just connected has to send something while the listener stops. */
const SILENCE_MS = 250;

/**
 * Length of the accept queue, where the system allows it: a client that connects very often delays others but does not
 * shut them out.
 */
const BACKLOG = 4096;

let accepted = 0;

/** Connections that the listeners of this process have accepted. */
export function acceptedConnections(): number {
  return accepted;
}

/** Serves accepted sockets of any transport, and closes them in order when the listener stops. */
export class Acceptor {
  readonly limits: ListenLimits;
  readonly #identification: CallerIdentification;
  readonly #wire: WireServers;
  readonly #state: DrainState = { draining: false, sendsAway: false, streams: new Set() };
  readonly #places: Places;
  readonly #sockets = new Set<Socket>();
  /** Connections whose client has not sent anything yet. */
  readonly #silent = new Set<Socket>();
  /** The drains that wait for the last socket to close. */
  readonly #drains: (() => void)[] = [];
  #sendingAway: NodeJS.Timeout | undefined;

  constructor(options: ListenOptions) {
    this.limits = { ...DEFAULT_LISTEN_LIMITS, ...options.limits };
    this.#identification = {
      identify: options.identify ?? (async ({ peer }) => unattested(peer)),
      isCurrent: options.isCurrent ?? (() => true),
    };
    this.#places = new Places(this.limits.maxConnections, this.limits.peerShare, options.watchShares);
    this.#wire = new WireServers(options, this.limits);
  }

  /** Registers a new connection. Returns null, and closes it, when there is no place for it. */
  admit(socket: Socket, peer: Peer): Place | null {
    accepted++;
    this.track(socket);
    if (this.#state.draining) {
      socket.destroy();
      return null;
    }
    this.#silent.add(socket);
    socket.on('close', () => this.#silent.delete(socket));
    return this.#places.enter(socket, fairnessKey(peer));
  }

  /** Counts an admitted connection for the client that its proxy has named. Returns null as `admit` does. */
  reassign(place: Place, client: Peer): Place | null {
    return this.#places.move(place, fairnessKey(client));
  }

  /** The client of an admitted connection has sent something: stopping now lets it finish. */
  heard(socket: Socket): void {
    this.#silent.delete(socket);
  }

  /** Registers a socket, so that stopping waits for it. */
  track(socket: Socket): void {
    this.#sockets.add(socket);
    socket.on('error', ignore);
    socket.on('close', () => {
      this.#sockets.delete(socket);
      if (this.#sockets.size === 0) for (const done of this.#drains) done();
    });
  }

  /** Serves HTTP/1.1 or, with prior knowledge, HTTP/2 on a paused cleartext socket, and registers it. */
  acceptCleartext(socket: Socket, peer: Peer): void {
    const place = this.admit(socket, peer);
    if (place !== null) this.serveCleartext(socket, peer, place);
  }

  /** The same for a socket that is registered. */
  serveCleartext(socket: Socket, peer: Peer, place: Place): void {
    const info = { peer, tlsSocket: null, certificate: null };
    const mayBeJava = peer.kind === 'unix';
    const needsMore = (seen: Buffer): boolean => mayBeJava && isGrpcJava(seen) === 'incomplete';
    detectProtocol(socket, this.limits.headersTimeout, needsMore, (protocol, seen) => {
      this.heard(socket);
      const frames = mayBeJava && protocol === 'h2' && isGrpcJava(seen) === true ? withMaskedAuthority(socket) : socket;
      // An HTTP/1.1 server takes the HTTP/2 preface for a malformed request, and answers it as one.
      this.serve(socket, info, protocol, place, frames);
    });
  }

  /** Serves a registered socket whose protocol is known. HTTP/2 is spoken on `frames`, which closes with the socket. */
  serve(socket: Socket, info: PeerInfo, protocol: 'h1' | 'h2', place: Place, frames: Duplex = socket): void {
    // The published JavaScript client half-closes after its HTTP/1.1 request and still reads the answer. Over HTTP/2,
    // and before the first request, a half-closed connection means that the client has gone.
    socket.allowHalfOpen = protocol === 'h1';
    const connection = new SocketConnection(info, this.#identification, this.#state, place);
    if (protocol === 'h2') this.#wire.serveHttp2(socket, frames, connection);
    else this.#wire.serveHttp1(socket, connection);
  }

  /** See `TlsListener.sendClientsAway`. */
  sendClientsAway(away: boolean): void {
    this.#state.sendsAway = away;
    clearInterval(this.#sendingAway);
    if (!away) return;
    this.#sayGoodbye();
    this.#sendingAway = setInterval(() => this.#sayGoodbye(), AWAY_MS).unref();
  }

  /** Resolves when every registered socket has closed, at the latest soon after `graceMs`. */
  async drain(graceMs: number): Promise<void> {
    this.#state.draining = true;
    clearInterval(this.#sendingAway);
    const silence = setTimeout(() => {
      for (const socket of this.#silent) socket.destroy();
    }, SILENCE_MS);
    this.#sayGoodbye();
    // HTTP/1.1 has no GOAWAY. The next request on a connection may already be on its way, and its answer can announce
    // the end. So idle connections are closed after a delay, and only after everything that has arrived was read.
    const again = setInterval(() => {
      this.#sayGoodbye();
      setImmediate(() => this.#wire.closeIdle());
    }, RECHECK_MS);
    const timer = setTimeout(() => this.#sockets.forEach((socket) => socket.destroy()), graceMs);
    if (this.#sockets.size > 0) await new Promise<void>((resolve) => this.#drains.push(resolve));
    clearInterval(again);
    clearTimeout(timer);
    clearTimeout(silence);
    this.#wire.close();
  }

  #sayGoodbye(): void {
    this.#wire.sayGoodbye();
    for (const end of this.#state.streams) end();
  }
}

/** Stops accepting, then drains. */
export async function stopServer(server: Server, acceptor: Acceptor, graceMs: number): Promise<void> {
  const closed = new Promise<void>((resolve) => {
    if (server.listening) server.close(() => resolve());
    else resolve();
  });
  await acceptor.drain(graceMs);
  await closed;
}

/** Starts listening. Rejects with the system's error, e.g. EADDRINUSE. */
export async function startListening(
  server: Server,
  where: { readonly path: string } | { readonly fd: number } | { readonly host: string; readonly port: number },
): Promise<void> {
  try {
    await once(server.listen({ ...where, backlog: BACKLOG }), 'listening');
  } catch (error) {
    // `::` serves IPv4 too. Only a kernel without any IPv6 refuses it, and a measured configuration must start there too.
    const lacksIpv6 = (error as NodeJS.ErrnoException).code === 'EAFNOSUPPORT';
    if (!lacksIpv6 || !('host' in where) || where.host !== '::') throw error;
    return startListening(server, { ...where, host: '0.0.0.0' });
  }
  // Later errors, e.g. no free descriptors, fail one accept, not the process.
  server.on('error', ignore);
}

function ignore(): void {
  // A broken connection also emits 'close', where it is dealt with.
}
