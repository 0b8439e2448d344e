import { constants } from 'node:crypto';
import { createServer as createTcpServer, type Socket } from 'node:net';
import { createServer, type SecureContextOptions, type TLSSocket } from 'node:tls';
import type { Peer } from '../caller/caller.ts';
import { Acceptor, startListening, stopServer } from './acceptor.ts';
import { type CleartextAdvice, refuseCleartext } from './cleartext-refusal.ts';
import type { Listener, ListenOptions } from './listener.ts';
import type { Place } from './places.ts';
import { TcpEntrance } from './tcp-entrance.ts';
import { tcpAddress, type TcpPlace } from './tcp.ts';
import { choosingByHello, HTTP_PROTOCOLS } from './client-hello.ts';
import { type ClientHello, NO_HELLO, type TlsIdentity } from '../caller/tls-session.ts';
import { perObject } from '../../lib/async/per-object.ts';

/** Milliseconds that the first piece of work in a batch waits for others. */
const BATCH_WAIT_MS = 10;
/** Bounds the time for which a batch blocks the event loop. */
const MAX_BATCH_SIZE = 16;

export interface TlsListener extends Listener {
  /** Presents another certificate to new connections; open ones keep theirs. Throws OpenSSL's error for a bad one. */
  replaceIdentity(identity: TlsIdentity): void;
  /**
   * While `away`, every response closes its HTTP/1.1 connection, and HTTP/2 clients get GOAWAY once their requests are
   * answered. New connections and calls are served as before: a load balancer decides where clients go next.
   */
  sendClientsAway(away: boolean): void;
}

export interface TlsListenOptions extends ListenOptions {
  /** Serves plain HTTP on the same port (default: answers it with a hint). */
  readonly plainHttp?: boolean;
  /** Is added to that hint. */
  readonly adviceWithoutTls?: CleartextAdvice;
  /** Picks the identity of each connection, and gives the same object for the same one. It must not throw. */
  readonly identityFor?: (hello: ClientHello) => TlsIdentity;
}

/**
 * HTTP/1.1 and HTTP/2 by ALPN over TLS 1.3 on one TCP port. Rejects with the system's error when it cannot listen
 * there, or with OpenSSL's for a bad key or certificate.
 * @param identity null: handshakes fail until `replaceIdentity`
 */
export async function listenTls(
  address: TcpPlace,
  identity: TlsIdentity | null,
  options: TlsListenOptions,
): Promise<TlsListener> {
  const { inTurn = (_, work) => work(), plainHttp = false, identityFor } = options;
  const acceptor = new Acceptor(options);
  let byDefault = identity;
  const replaceIdentity = (next: TlsIdentity): void => {
    if (next !== byDefault) server.setSecureContext(secureContext(next));
    byDefault = next;
  };
  const unlessDefault = (chosen: TlsIdentity) => (chosen === byDefault ? null : secureContext(chosen));
  const server = createServer({
    ...(identity === null ? {} : secureContext(identity)),
    requestCert: identity?.askForCertificate ?? false,
    // TLS proves that the client has the key of its certificate, whoever issued that.
    rejectUnauthorized: false,
    ...(identityFor === undefined
      ? { ALPNProtocols: HTTP_PROTOCOLS }
      : choosingByHello((hello) => unlessDefault(identityFor(hello)))),
    handshakeTimeout: acceptor.limits.handshakeTimeout,
  });
  /** Those under way, by `endpoints`: Node does not tell which socket a new TLS connection came over. */
  const handshakes = new Map<string, Admitted>();
  const entrance = new TcpEntrance(acceptor, options, acceptor.limits.handshakeTimeout);
  const front = createTcpServer({ pauseOnConnect: true, noDelay: true }, (socket) => {
    // TLS state costs many times what a socket does, so it is created only after the client's first byte.
    entrance.accept(socket, (peer, taken, first) => {
      acceptor.heard(socket);
      if (isPlainHttp(first)) {
        if (plainHttp) acceptor.serveCleartext(socket, peer, taken);
        else refuseCleartext(socket, first, options.adviceWithoutTls);
        return;
      }
      const name = endpoints(socket);
      handshakes.set(name, { peer, place: taken });
      // The client may have connected again from the same port by then.
      socket.on('close', () => {
        if (handshakes.get(name)?.place === taken) handshakes.delete(name);
      });
      inTurn(taken.peer, () => {
        if (identityFor !== undefined) replaceIdentity(identityFor(NO_HELLO));
        if (!socket.destroyed) server.emit('connection', socket);
      });
    });
  });
  // Node reports a failed or late handshake but leaves the socket open.
  server.on('tlsClientError', (_, socket) => socket.destroy());
  const secured = new Batch();
  server.on('secureConnection', (socket) => {
    acceptor.track(socket);
    const name = endpoints(socket);
    const admitted = handshakes.get(name);
    handshakes.delete(name);
    if (admitted === undefined) socket.destroy();
    else secured.add(() => serveTls(socket, acceptor, admitted), handshakes.size === 0);
  });
  await startListening(front, address);
  return {
    address: tcpAddress(front),
    stop: (graceMs) => stopServer(front, acceptor, graceMs),
    replaceIdentity,
    sendClientsAway: (away) => acceptor.sendClientsAway(away),
  };
}

const secureContext = perObject(({ key, cert }: TlsIdentity): SecureContextOptions => ({
  key,
  cert,
  // No CA is named to clients: some would keep back a certificate of any other.
  ca: [],
  minVersion: 'TLSv1.3',
  // A session ticket embeds the client's certificate, and with it tens of kilobytes of evidence. Without tickets
  // OpenSSL sends session ids, which this server does not store: every connection is a full handshake.
  secureOptions: constants.SSL_OP_NO_TICKET,
}));

interface Admitted {
  readonly peer: Peer;
  readonly place: Place;
}

/** Unique among the open connections of a listener. */
function endpoints({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}

function serveTls(socket: TLSSocket, acceptor: Acceptor, { peer, place }: Admitted): void {
  if (socket.destroyed) return;
  // `getPeerCertificate` would also decode every field, and hash the evidence three times for fingerprints.
  const certificate = socket.getPeerX509Certificate()?.raw ?? null;
  acceptor.serve(socket, { peer, tlsSocket: socket, certificate }, socket.alpnProtocol === 'h2' ? 'h2' : 'h1', place);
}

/**
 * Collects work to run it back to back. A call served between two TLS handshakes finds the CPU's caches cold, and
 * syncs the audit log for itself alone.
 */
export class Batch {
  readonly #waiting: (() => void)[] = [];
  #timer: NodeJS.Timeout | undefined;

  /** @param isLast no more work is in sight, so all runs at once. `work` must not throw */
  add(work: () => void, isLast: boolean): void {
    this.#waiting.push(work);
    if (isLast || this.#waiting.length >= MAX_BATCH_SIZE) this.#run();
    else this.#timer ??= setTimeout(() => this.#run(), BATCH_WAIT_MS);
  }

  #run(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const work of this.#waiting.splice(0)) work();
  }
}

/** A method begins with a capital letter, a TLS handshake with 0x16 (RFC 8446 section 5.1). */
function isPlainHttp(first: Buffer): boolean {
  const [byte = 0] = first;
  return byte >= 0x41 && byte <= 0x5a;
}
