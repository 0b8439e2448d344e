import type { Shares } from './caller/shares.ts';

/** The least a body counts as, in bytes: a request costs memory before any of its body has arrived. */
export const LEAST_CLAIM = 16 * 1024;
/** Above a `SignCert` in JSON with a real TDX attestation, about 20 KB. */
const LARGE = 32 * 1024;

/** The bytes that one request holds of the listener's buffer budget. */
export class BodyClaim {
  readonly #shares: Shares;
  readonly #peer: string;
  readonly attested: boolean;
  #arrived = 0;
  #held = 0;
  #isReleased = false;

  constructor(shares: Shares, peer: string, attested: boolean) {
    this.#shares = shares;
    this.#peer = peer;
    this.attested = attested;
  }

  /** The peer it counts for, with attested callers apart from the others. */
  get sender(): string {
    return this.attested ? `${this.#peer} attested` : this.#peer;
  }

  /** True once the body is larger than that of any ordinary call. */
  get isLarge(): boolean {
    return this.#arrived > LARGE;
  }

  /** Returns false after `release`, or when the budget has no room for `bytes` more; what was claimed before is kept. */
  add(bytes: number): boolean {
    if (this.#isReleased) return false;
    this.#arrived += bytes;
    const more = Math.max(LEAST_CLAIM, this.#arrived) - this.#held;
    if (more <= 0) return true;
    if (!this.#shares.take(this.#peer, this.attested, more)) return false;
    this.#held += more;
    return true;
  }

  /** Returns all claimed bytes to the budget. Further calls do nothing. */
  release(): void {
    this.#isReleased = true;
    if (this.#held > 0) this.#shares.giveBack(this.#peer, this.attested, this.#held);
    this.#held = 0;
  }
}
