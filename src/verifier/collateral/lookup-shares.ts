import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { Shares } from '../../http/caller/shares.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';

/** Lookups in progress at the same time. */
const UNDER_WAY = 32;
/**
 * Lookups that may start in one burst, and per second after that: services such as AMD's block an address that sends
 * too many requests.
 */
const AT_ONCE = 256;
const PER_SECOND = 0.8;
const KNOWN = { capacity: 1024, maxKeyLength: 128 };
/** Sender name for lookups of this process itself. */
const OWN = '';

/** One lookup in progress. */
export interface Lookup {
  /** Records that a request is sent, which the service counts against our address. */
  asks(): void;
  ends(): void;
}

/** Divides the lookups among the senders of evidence, so that no sender can block the others. */
export class LookupShares {
  readonly #clock: () => number;
  readonly #shares: Shares;
  readonly #atOnce: number;
  readonly #secondsEach: number;
  /** For each unauthenticated client the time at which its full burst is available again, unix seconds. */
  readonly #restored = new BoundedMap<{ at: number }>(KNOWN);

  /**
   * @param clock unix seconds
   * @param peerShare part of the lookups that one unauthenticated client may use, more than 0, at most 1
   */
  constructor(clock: () => number, peerShare: number) {
    this.#clock = clock;
    this.#shares = new Shares(UNDER_WAY, peerShare);
    this.#atOnce = AT_ONCE * peerShare;
    this.#secondsEach = 1 / (PER_SECOND * peerShare);
  }

  /**
   * @param sender identifies an unauthenticated client; null for lookups with a reserved part
   * @throws CollateralError COLLATERAL_UNAVAILABLE when the limit is reached
   */
  begin(sender: string | null): Lookup {
    if (sender !== null && this.#restoredAt(sender) > this.#clock() + (this.#atOnce - 1) * this.#secondsEach)
      throw full(`evidence of ${sender} asked for too many certificates and lists lately`);
    const [peer, isKept] = [sender ?? OWN, sender === null];
    if (!this.#shares.take(peer, isKept, 1)) throw full('too many certificates and lists are being fetched already');
    return {
      asks: () => {
        if (sender !== null) this.#restored.set(sender, { at: this.#restoredAt(sender) + this.#secondsEach });
      },
      ends: () => this.#shares.giveBack(peer, isKept, 1),
    };
  }

  #restoredAt(sender: string): number {
    const now = this.#clock();
    const { at } = this.#restored.get(sender) ?? { at: now };
    // Later than any number of its lookups could explain: the clock was set back.
    return at > now + (this.#atOnce + UNDER_WAY) * this.#secondsEach ? now : Math.max(at, now);
  }
}

function full(why: string): CollateralError {
  return new CollateralError('COLLATERAL_UNAVAILABLE', why);
}
