import { BlockList, type Socket } from 'node:net';
import type { Peer } from '../caller/caller.ts';
import type { Log } from '../../lib/log/log.ts';
import type { Acceptor } from './acceptor.ts';
import type { ListenOptions } from './listener.ts';
import type { Place } from './places.ts';
import { awaitBytes } from './preface.ts';
import { hasProxySignature, ipPeer, parseProxyHeader } from './proxy-header.ts';

/** Milliseconds between two warnings: anybody can cause one. */
const WARN_EVERY_MS = 60_000;

/** Takes a paused socket whose `first` bytes are still unread. */
type Serve = (client: Peer, place: Place, first: Buffer) => void;

/**
 * Admits TCP connections and finds their clients. A trusted proxy must send a PROXY header, and nobody else may: if it
 * were optional, a client could send its own through a proxy that sends none. The address is for shares and logs only.
 */
export class TcpEntrance {
  readonly #acceptor: Acceptor;
  readonly #timeoutMs: number;
  readonly #proxies: BlockList | null;
  readonly #log: Pick<Log, 'warn'> | undefined;
  #warnedAt = -Infinity;

  /** @param timeoutMs for the header, and again for the client's first byte */
  constructor(acceptor: Acceptor, { trustedProxies = [], log }: ListenOptions, timeoutMs: number) {
    this.#acceptor = acceptor;
    this.#timeoutMs = timeoutMs;
    this.#log = log;
    this.#proxies = trustedProxies.length === 0 ? null : new BlockList();
    for (const { address, prefix } of trustedProxies) this.#proxies?.addSubnet(address, prefix, familyOf(address));
  }

  accept(socket: Socket, serve: Serve): void {
    const peer = tcpPeer(socket);
    const place = peer === null ? null : this.#acceptor.admit(socket, peer);
    if (peer === null || place === null) socket.destroy();
    else if (this.#proxies?.check(peer.address, familyOf(peer.address))) this.#readHeader(peer, place, serve);
    else this.#awaitClient(peer, place, serve);
  }

  #readHeader(proxy: Peer, place: Place, serve: Serve): void {
    const { socket } = place;
    const isIncomplete = (seen: Buffer): boolean => parseProxyHeader(seen) === 'incomplete';
    awaitBytes(socket, this.#timeoutMs, isIncomplete, (seen) => {
      const header = parseProxyHeader(seen);
      if (typeof header === 'string') {
        this.#refuse(socket, 'a connection from one of trusted_proxies has no valid PROXY protocol header');
        return;
      }
      socket.read(header.length);
      const own = header.client === null ? place : this.#acceptor.reassign(place, header.client);
      if (own !== null) this.#awaitClient(header.client ?? proxy, own, serve);
    });
  }

  #awaitClient(client: Peer, place: Place, serve: Serve): void {
    const needsMore = (): boolean => false;
    awaitBytes(place.socket, this.#timeoutMs, needsMore, (first) => {
      if (!hasProxySignature(first)) serve(client, place, first);
      else this.#refuse(place.socket, 'unexpected PROXY protocol header: see proxy_protocol and trusted_proxies');
    });
  }

  #refuse(socket: Socket, reason: string): void {
    this.warn(socket, reason);
    socket.destroy();
  }

  warn(socket: Socket, reason: string): void {
    if (performance.now() - this.#warnedAt >= WARN_EVERY_MS) {
      this.#warnedAt = performance.now();
      this.#log?.warn({ peer: tcpPeer(socket)?.address, port: socket.localPort }, reason);
    }
  }
}

/** The other end of a socket; null when it has already left. */
function tcpPeer({ remoteAddress, remotePort }: Socket): ReturnType<typeof ipPeer> | null {
  return remoteAddress === undefined || remotePort === undefined ? null : ipPeer(remoteAddress, remotePort);
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return address.includes(':') ? 'ipv6' : 'ipv4';
}
