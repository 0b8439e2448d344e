import type { Socket } from 'node:net';
import { Shares, type WatchShares } from '../caller/shares.ts';

/**
 * The connections of a listener. When it is full, a new connection is still accepted: the unattested peer with the most
 * connections loses the one that has been without a request for longest. Connections of attested callers are never
 * closed for others.
 */
export class Places {
  readonly #shares: Shares;
  /** Places of unattested connections by peer. */
  readonly #strangers = new Map<string, Set<Place>>();

  constructor(limit: number, peerShare: number, watch?: WatchShares) {
    this.#shares = new Shares(limit, peerShare);
    watch?.('connections', this.#shares);
  }

  /**
   * Counts a connection until it closes. Returns null, and closes it, when there is no room.
   * @param peer see peer-key.ts
   */
  enter(socket: Socket, peer: string): Place | null {
    while (!this.#shares.take(peer, false, 1)) {
      if (this.#makeRoom(peer)) continue;
      socket.destroy();
      return null;
    }
    const place = new Place(socket, peer, this.#shares, this.#of(peer));
    socket.on('close', () => this.#leave(place));
    return place;
  }

  /** Counts a connection for another peer, as `enter` does. */
  move(place: Place, peer: string): Place | null {
    this.#leave(place);
    return this.enter(place.socket, peer);
  }

  #of(peer: string): Set<Place> {
    let places = this.#strangers.get(peer);
    if (places === undefined) this.#strangers.set(peer, (places = new Set()));
    return places;
  }

  /**
   * Closes one unattested connection of the peer that has the most. On a tie it is the new connection's own peer, which
   * may be at its limit.
   */
  #makeRoom(peer: string): boolean {
    let greediest = this.#strangers.get(peer);
    for (const places of this.#strangers.values()) if (places.size > (greediest?.size ?? 0)) greediest = places;
    let stalest: Place | undefined;
    for (const place of greediest ?? []) if (place.lastUse < (stalest?.lastUse ?? Infinity)) stalest = place;
    if (stalest === undefined) return false;
    this.#leave(stalest);
    stalest.socket.destroy();
    return true;
  }

  #leave(place: Place): void {
    place.leave();
    if (this.#strangers.get(place.peer)?.size === 0) this.#strangers.delete(place.peer);
  }
}

/** Counts connections and requests, to order them. */
let uses = 0;

/** The place of one connection. */
export class Place {
  readonly socket: Socket;
  readonly peer: string;
  readonly #shares: Shares;
  readonly #strangers: Set<Place>;
  /** True when it counts against the share of attested callers. */
  attested = false;
  /** Greater for a later request. Reordering the set instead would allocate for every call. */
  lastUse = ++uses;
  #left = false;

  constructor(socket: Socket, peer: string, shares: Shares, strangers: Set<Place>) {
    this.socket = socket;
    this.peer = peer;
    this.#shares = shares;
    this.#strangers = strangers.add(this);
  }

  /** Called for each request: marks this connection as the most recently used of its peer. */
  use(): void {
    this.lastUse = ++uses;
  }

  /**
   * The caller's evidence was verified. When the attested share is full, the connection keeps counting as unattested.
   */
  attest(): void {
    if (this.attested || this.#left) return;
    this.#shares.giveBack(this.peer, false, 1);
    this.attested = this.#shares.take(this.peer, true, 1);
    if (this.attested) this.#strangers.delete(this);
    else this.#shares.take(this.peer, false, 1);
  }

  /** Gives the place back. Further calls do nothing. */
  leave(): void {
    if (this.#left) return;
    this.#left = true;
    this.#strangers.delete(this);
    this.#shares.giveBack(this.peer, this.attested, 1);
  }
}
