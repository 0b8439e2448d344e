import type { PublishedBundle, Svid, SvidIssuer } from './svid-issuer.js';
import { type TrustBundle, TrustedAuthorities } from './trusted-authorities.js';

/** Seconds between two reads of the bundle, unless SVIDs are very short-lived. */
const POLL = 60;

/** Decides when an SVID is renewed. Times are those of the KMS, so a wrong clock in this guest delays nothing. */
export class SvidRenewal {
  readonly #issuer: SvidIssuer;
  readonly #monotonicMs: () => number;
  readonly #authorities = new TrustedAuthorities();
  #svid: Svid | null = null;
  #renewAt = 0;
  #clockOffset = 0;
  #poll = POLL;
  #failures = 0;

  constructor(issuer: SvidIssuer, monotonicMs: () => number) {
    this.#issuer = issuer;
    this.#monotonicMs = monotonicMs;
  }

  /** null before the first one, and once it has expired. */
  get svid(): Svid | null {
    return this.#svid !== null && this.#now() < this.#svid.notAfter ? this.#svid : null;
  }

  get bundle(): TrustBundle | null {
    return this.#authorities.bundle;
  }

  /** Reads the bundle, and renews the SVID if that is due. Rejects as the issuer does, and keeps what it has. */
  async refresh(signal: AbortSignal): Promise<void> {
    this.#failures++;
    const wasDue = this.#now() >= this.#renewAt;
    const published = await this.#issuer.bundle(signal);
    this.#accept(published);
    const before = this.#svid?.bundle;
    // A retired CA is left early, but only after the peers have had time to learn the new one.
    if (before?.rootEpoch !== published.rootEpoch)
      this.#renewAt = Math.min(this.#renewAt, this.#now() + 2 * this.#poll);
    if (wasDue || this.#now() >= this.#renewAt || before?.trustDomain !== published.trustDomain) {
      this.#svid = await this.#issuer.issue(published.challenge, signal);
      this.#accept(this.#svid.bundle);
      this.#renewAt = (this.#svid.bundle.timestamp + this.#svid.notAfter) / 2;
    }
    this.#failures = 0;
  }

  /**
   * Seconds until the next `refresh`.
   * @param jitter 0 to 1, so that agents hit by one outage do not all return at once
   */
  pause(jitter: number): number {
    if (this.#failures > 0) return Math.min(this.#poll, 2 ** (this.#failures - 1)) * (1 - jitter / 2);
    return Math.max(1, Math.min(this.#poll * (1 - jitter / 4), this.#renewAt - this.#now()));
  }

  #accept(published: PublishedBundle): void {
    this.#clockOffset = published.timestamp - this.#monotonicMs() / 1000;
    this.#poll = Math.min(POLL, Math.max(1, published.svidLifetime / 10));
    this.#authorities.update(published);
  }

  #now(): number {
    return this.#clockOffset + this.#monotonicMs() / 1000;
  }
}
