/** Limits on the callers that wait for a statement of the site (docs/reference/limits.md). */
export interface SiteLimits {
  readonly total: number;
  /** Places that a peer can always have, as long as any is free. */
  readonly perPeer: number;
}

/** One address stays just below its 1,024 connections. Beyond those, the listener would close the ones that wait. */
const DEFAULT_SITE_LIMITS: SiteLimits = { total: 2_000, perPeer: 8 };

/**
 * A peer may be a proxy for a whole crowd, so it can borrow places beyond its own. Only half of all places are lent,
 * which leaves the other half to the peers that need few.
 */
export class SitePlaces {
  readonly #limits: SiteLimits;
  readonly #byPeer = new Map<string, number>();
  #taken = 0;
  #lent = 0;

  constructor(limits: SiteLimits = DEFAULT_SITE_LIMITS) {
    this.#limits = limits;
  }

  /** Returns whether the peer has got a place. */
  take(peer: string): boolean {
    const { total, perPeer } = this.#limits;
    const held = this.#byPeer.get(peer) ?? 0;
    const borrows = held >= perPeer;
    if (this.#taken >= total || (borrows && this.#lent >= total / 2)) return false;
    this.#byPeer.set(peer, held + 1);
    this.#taken++;
    if (borrows) this.#lent++;
    return true;
  }

  /** Once for each place that the peer has got. */
  giveBack(peer: string): void {
    const held = (this.#byPeer.get(peer) ?? 0) - 1;
    if (held > 0) this.#byPeer.set(peer, held);
    else this.#byPeer.delete(peer);
    this.#taken--;
    if (held >= this.#limits.perPeer) this.#lent--;
  }
}
