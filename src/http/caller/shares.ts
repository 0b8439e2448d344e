/**
 * Largest part of the total for all attested callers together, and for all unattested ones: a quarter always remains
 * for the others.
 */
const TOGETHER = 0.75;

export interface SharesUsage {
  readonly limit: number;
  readonly attested: number;
  readonly unattested: number;
  /** Times that an amount did not fit the total or a share. */
  readonly refused: number;
}

/** Is shown the shares of a listener when they are made, for metrics. */
export type WatchShares = (resource: 'connections' | 'calls' | 'streams' | 'body_bytes', shares: Shares) => void;

/**
 * Divides a limited resource among peers: connections, calls, bytes of requests. Unattested callers of one peer get at
 * most `peerShare` of it, its attested callers twice that. So no peer can take everything, and an unattested client
 * cannot starve attested callers behind the same address.
 */
export class Shares {
  readonly #total: number;
  readonly #unattested: Pool;
  readonly #attested: Pool;
  #refused = 0;

  /** @param peerShare more than 0, at most 1 */
  constructor(total: number, peerShare: number) {
    this.#total = total;
    this.#unattested = new Pool(part(total, TOGETHER), part(total, peerShare));
    this.#attested = new Pool(part(total, TOGETHER), part(total, 2 * peerShare));
  }

  /** Takes all of `amount` or nothing, and returns whether it did. @param peer see peer-key.ts */
  take(peer: string, attested: boolean, amount: number): boolean {
    const fits = this.#unattested.held + this.#attested.held + amount <= this.#total;
    if (fits && (attested ? this.#attested : this.#unattested).take(peer, amount)) return true;
    this.#refused++;
    return false;
  }

  get usage(): SharesUsage {
    return {
      limit: this.#total,
      attested: this.#attested.held,
      unattested: this.#unattested.held,
      refused: this.#refused,
    };
  }

  /** Returns an amount taken with the same `peer` and `attested`. */
  giveBack(peer: string, attested: boolean, amount: number): void {
    (attested ? this.#attested : this.#unattested).giveBack(peer, amount);
  }
}

class Pool {
  held = 0;
  readonly #together: number;
  readonly #each: number;
  readonly #byPeer = new Map<string, number>();
  /** The last peer that gave everything back. Its entry stays, or each call would make the map allocate a new table. */
  #idle = '';

  constructor(together: number, each: number) {
    this.#together = together;
    this.#each = each;
  }

  take(peer: string, amount: number): boolean {
    const held = (this.#byPeer.get(peer) ?? 0) + amount;
    if (held > this.#each || this.held + amount > this.#together) return false;
    this.held += amount;
    this.#byPeer.set(peer, held);
    return true;
  }

  giveBack(peer: string, amount: number): void {
    const held = (this.#byPeer.get(peer) ?? 0) - amount;
    this.held -= amount;
    this.#byPeer.set(peer, Math.max(0, held));
    if (held > 0 || peer === this.#idle) return;
    if (this.#byPeer.get(this.#idle) === 0) this.#byPeer.delete(this.#idle);
    this.#idle = peer;
  }
}

function part(total: number, share: number): number {
  return Math.max(1, Math.floor(total * Math.min(1, share)));
}
