import type { Requester } from '../../attestation/evidence/evidence-source.ts';
import { backoff } from '../../lib/async/backoff.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import type { Timing } from '../../lib/async/timing.ts';
import { checkAudiences } from '../../lib/crypto/jwt-svid.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { Log } from '../../lib/log/log.ts';
import type { PublishedBundle } from './svid-issuer.ts';
import { CLOCK_TOLERANCE } from './svid-renewal.ts';

export interface Token {
  readonly spiffeId: string;
  /** The JWT: a credential, which no log or error may have. */
  readonly token: string;
  /** Unix seconds, by the clock of the KMS. */
  readonly issuedAt: number;
  readonly expiresAt: number;
  /** Of the key that signed it. */
  readonly rootEpoch: number;
}

/**
 * Rejects with errors that applications may see: ServiceError MEASUREMENT_NOT_FOUND when the KMS refuses.
 * @param requester whose share of the quote device pays; missing for the agent's own
 */
export type GetToken = (audiences: readonly string[], requester?: Requester) => Promise<Token>;

/** Port: the KMS as issuer of tokens. */
export interface TokenIssuer {
  /** With new evidence. */
  readonly issue: GetToken;
  /** Costs neither evidence nor an audit record. */
  readonly bundle: () => Promise<Pick<PublishedBundle, 'rootEpoch' | 'timestamp'>>;
}

export interface TokenCacheOptions {
  readonly issuer: TokenIssuer;
  /** Milliseconds after a failure in which the KMS is not asked again. The pause grows from one second to this. */
  readonly longestPauseMs: number;
  readonly timing: Timing;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly log: Log;
}

/** Sets of audiences. `checkAudiences` bounds the keys. */
const BOUNDS = { capacity: 64, maxKeyLength: Infinity };
/** Each has connections to the KMS and a place in the queue of the quote device. */
const MAX_RENEWALS = 16;
/** Parts of its lifetime that a token has left when it is renewed, and when it is too old to give out. */
const [RENEW_AT, LAST_USE] = [0.5, 0.1];
/** Milliseconds that a caller waits for a new token while the old one would do. */
const PATIENCE_MS = 2_000;
/** Milliseconds after which a token is compared with the KMS's root and clock again, if somebody wants it. */
const REVIEW_MS = 15_000;

interface Held {
  readonly token: Token;
  /** When it was asked for. */
  readonly monotonicMs: number;
  readonly wall: number;
  reviewedMs: number;
  /** To be renewed before half time. */
  isDue: boolean;
}

interface Entry {
  held: Held | null;
  renewal: Promise<Token> | null;
  failure: { readonly error: unknown; readonly count: number; readonly untilMs: number } | null;
}

/** Reuses tokens, since a quote takes a second on hardware. Callers who want the same audiences share one request. */
export class TokenCache {
  readonly #options: TokenCacheOptions;
  readonly #entries = new BoundedMap<Entry>(BOUNDS);
  #renewals = 0;

  constructor(options: TokenCacheOptions) {
    this.#options = options;
  }

  readonly get: GetToken = async (given, requester) => {
    const audiences = [...new Set(given)];
    checkAudiences(audiences);
    const entry = this.#entries.getOrCreate(audiences.join(' '), () => ({ held: null, renewal: null, failure: null }));
    if (this.#held(entry, RENEW_AT) !== null) await this.#review(entry);
    const fresh = this.#held(entry, RENEW_AT);
    if (fresh !== null && entry.held?.isDue === false) return fresh;
    const renewal = this.#renew(entry, audiences, requester);
    try {
      if (this.#held(entry, LAST_USE) === null) return await renewal;
      const soon = await Promise.race([renewal, this.#options.timing.sleep(PATIENCE_MS)]);
      return soon ?? this.#held(entry, LAST_USE) ?? (await renewal);
    } catch (error) {
      const old = this.#held(entry, LAST_USE);
      if (old === null) throw error;
      return old;
    }
  };

  /**
   * The token, if it has more than this part of its lifetime left. Only durations count, so the clock of this guest may be
   * wrong. The monotonic clock misses a pause of the machine, and the wall clock can be set back, so the faster one counts.
   */
  #held({ held }: Entry, part: number): Token | null {
    if (held === null) return null;
    const { timing, clock } = this.#options;
    const { issuedAt, expiresAt } = held.token;
    // The KMS rounds its time down.
    const age = 1 + Math.max((timing.now() - held.monotonicMs) / 1000, clock() - held.wall);
    return age < (expiresAt - issuedAt) * (1 - part) ? held.token : null;
  }

  /** A relying party may soon drop the key of a retired root, and refuses a token from a KMS whose clock was wrong. */
  async #review(entry: Entry): Promise<void> {
    const { issuer, timing, clock } = this.#options;
    const { held } = entry;
    if (held === null || held.isDue || timing.now() - held.reviewedMs < REVIEW_MS) return;
    held.reviewedMs = timing.now();
    const { rootEpoch, issuedAt, expiresAt } = held.token;
    const compared = issuer.bundle().then(({ rootEpoch: current, timestamp }) => {
      // A KMS whose clock has gone wrong since would only replace a good token by a bad one.
      const now = Math.abs(timestamp - clock()) <= CLOCK_TOLERANCE ? timestamp : issuedAt;
      held.isDue = current !== rootEpoch || now > (issuedAt + expiresAt) / 2;
      if ((now < issuedAt - CLOCK_TOLERANCE || now >= expiresAt) && entry.held === held) entry.held = null;
      return null;
    });
    await Promise.race([compared.catch(() => null), timing.sleep(PATIENCE_MS)]);
  }

  async #renew(entry: Entry, audiences: readonly string[], requester?: Requester): Promise<Token> {
    if (entry.renewal !== null) return entry.renewal;
    if (entry.failure !== null && this.#options.timing.now() < entry.failure.untilMs) throw entry.failure.error;
    if (this.#renewals === MAX_RENEWALS)
      throw new ServiceError('RESOURCE_EXHAUSTED', `tokens for ${MAX_RENEWALS} other audiences are being fetched`);
    this.#renewals++;
    entry.renewal = this.#fetch(entry, audiences, requester).finally(() => {
      this.#renewals--;
      entry.renewal = null;
    });
    return entry.renewal;
  }

  async #fetch(entry: Entry, audiences: readonly string[], requester?: Requester): Promise<Token> {
    const { issuer, longestPauseMs, timing, clock, log } = this.#options;
    const asked = { monotonicMs: timing.now(), wall: clock() };
    try {
      const token = await issuer.issue(audiences, requester);
      entry.held = { token, ...asked, reviewedMs: asked.monotonicMs, isDue: false };
      entry.failure = null;
      return token;
    } catch (error) {
      if (error instanceof ServiceError && error.code === 'MEASUREMENT_NOT_FOUND') entry.held = null;
      const count = (entry.failure?.count ?? 0) + 1;
      const pause = backoff(count, { first: 1_000, most: longestPauseMs }, timing.random);
      entry.failure = { error, count, untilMs: timing.now() + pause };
      log.warn({ audiences, error: messageChain(error) }, 'no new token');
      throw error;
    }
  }
}
