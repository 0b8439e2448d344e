import { backoff } from '../../lib/async/backoff.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { PublishedBundle, Svid, SvidIssuer } from './svid-issuer.ts';
import { type TrustBundle, TrustedAuthorities } from './trusted-authorities.ts';

/** Seconds between two reads of the bundle, unless SVIDs are very short-lived. */
const POLL = 60;
/** Seconds by which two clocks must part to count as a jump. */
const JUMP = 5;
/** Seconds by which the clock of a KMS may be off. An SVID is valid from that much earlier. */
export const CLOCK_TOLERANCE = 60;
/** Seconds for which a valid SVID is kept against a KMS with another time. After a pause, the clocks here are the wrong ones. */
const DOUBT = 300;

/** Milliseconds. */
export interface Clocks {
  readonly monotonicMs: () => number;
  readonly wallMs: () => number;
}

/** Decides when an SVID is renewed. Times are those of the KMS, so a wrong clock in this guest delays nothing. */
export class SvidRenewal {
  readonly #issuer: SvidIssuer;
  readonly #clocks: Clocks;
  readonly #authorities = new TrustedAuthorities();
  #svid: Svid | null = null;
  #renewAt = 0;
  #clockOffset = 0;
  /** Wall clock minus monotonic clock: when the KMS last told its time, and when it was last asked. */
  #leadAtAnswer: number;
  #leadAtRefresh: number;
  #poll = POLL;
  #failures = 0;
  /** When no KMS had a plausible time any more, by the monotonic clock. */
  #doubtedAt: number | null = null;

  constructor(issuer: SvidIssuer, clocks: Clocks) {
    this.#issuer = issuer;
    this.#clocks = clocks;
    this.#leadAtAnswer = this.#lead();
    this.#leadAtRefresh = this.#leadAtAnswer;
  }

  /** null before the first one, and outside its validity. */
  get svid(): Svid | null {
    const [svid, now] = [this.#svid, this.now()];
    return svid !== null && svid.notBefore <= now && now < svid.notAfter ? svid : null;
  }

  /** True when the wall clock has jumped since the last `refresh`, as after a pause of the machine: the next is due. */
  get hasJumped(): boolean {
    return Math.abs(this.#lead() - this.#leadAtRefresh) > JUMP;
  }

  /** True from the time at which the SVID should be replaced, until it has been. */
  get isDue(): boolean {
    return this.#svid !== null && this.now() >= this.#renewAt;
  }

  get bundle(): TrustBundle | null {
    return this.#authorities.bundle;
  }

  /** Reads the bundle, and renews the SVID if that is due. Rejects as the issuer does, and keeps what it has. */
  refresh(signal: AbortSignal): Promise<void> {
    const lead = this.#lead();
    return this.#refresh(signal).finally(() => (this.#leadAtRefresh = lead));
  }

  async #refresh(signal: AbortSignal): Promise<void> {
    this.#failures++;
    const wasDue = this.now() >= this.#renewAt;
    const published = await this.#issuer.bundle(signal, (time) => this.#isPlausible(time));
    this.#assertBelieved(published.timestamp);
    this.#accept(published);
    const before = this.#svid?.bundle;
    // A retired CA is left early, but only after the peers have had time to learn the new one.
    if (before?.rootEpoch !== published.rootEpoch) this.#renewAt = Math.min(this.#renewAt, this.now() + 2 * this.#poll);
    // An SVID that is not valid yet came from a KMS whose clock was ahead.
    if (wasDue || this.svid === null || this.now() >= this.#renewAt || before?.trustDomain !== published.trustDomain) {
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
    if (this.#failures > 0) return backoff(this.#failures, { first: 1, most: this.#poll }, () => 1 - jitter);
    return Math.max(1, Math.min(this.#poll * (1 - jitter / 4), this.#renewAt - this.now()));
  }

  /** True for the time of this guest, and for that which follows from the last answer. */
  #isPlausible(time: number): boolean {
    return [this.#clocks.wallMs() / 1000, this.now()].some((known) => Math.abs(time - known) <= CLOCK_TOLERANCE);
  }

  #assertBelieved(time: number): void {
    const now = this.#clocks.monotonicMs() / 1000;
    this.#doubtedAt = this.svid === null || this.#isPlausible(time) ? null : (this.#doubtedAt ?? now);
    if (this.#doubtedAt !== null && now - this.#doubtedAt < DOUBT)
      throw new ServiceError('NOT_READY', `the clock of the KMS has jumped by ${Math.round(time - this.now())} s`);
  }

  #accept(published: PublishedBundle): void {
    const monotonic = this.#clocks.monotonicMs() / 1000;
    this.#clockOffset = published.timestamp - monotonic;
    this.#leadAtAnswer = this.#lead();
    this.#poll = Math.min(POLL, Math.max(1, published.svidLifetime / 10));
    this.#authorities.update(published, monotonic);
  }

  #lead(): number {
    return (this.#clocks.wallMs() - this.#clocks.monotonicMs()) / 1000;
  }

  /**
   * The time of the KMS, unix seconds. The monotonic clock stands still while the machine is paused, so a jump ahead counts
   * until the KMS has answered.
   */
  now(): number {
    const paused = this.#lead() - this.#leadAtAnswer;
    return this.#clockOffset + this.#clocks.monotonicMs() / 1000 + (paused > JUMP ? paused : 0);
  }
}
