import { ServiceError } from '../../../lib/errors/service-error.ts';
import { type Allowance, SLOTS, WINDOW_MS } from './allowance.ts';
import type { Chain } from './chain.ts';
import type { Question, Round } from './round.ts';

/** Milliseconds for which blocks are used: normally, after a failure or a refusal, and for a new application. */
const REUSE_MS = { good: 20_000, bad: 5_000, app: 1_000 };
/** Requests that must remain for applications, if newer blocks are read for one of them. */
const APP_RESERVE = 3;

/** One round of blocks, and all that was asked about it. Failures are kept too. */
interface Reading {
  readonly at: number;
  readonly round: Round;
  readonly results: Map<string, Promise<unknown>>;
  /** For each endpoint: its requests before this reading. */
  readonly spentBefore: readonly number[];
  appRequests: number;
  isBad: boolean;
}

/**
 * Results for probes and for calls that anybody may make, within each endpoint's allowance (spec/chain.md section 2.5).
 * No release depends on them.
 */
export class PublicResults {
  readonly #chain: Chain;
  readonly #now: () => number;
  readonly #isShared: boolean;
  #reading: Reading | null = null;
  /** Requests about applications that may still be sent. */
  #promised = 0;
  #askers: { readonly sender: string; readonly at: number }[] = [];

  /** @param chain one with allowances. @param isShared false where all callers have one address */
  constructor(chain: Chain, now: () => number, isShared: boolean) {
    this.#chain = chain;
    this.#now = now;
    this.#isShared = isShared;
  }

  /**
   * @param key one of a few that no caller can vary
   * @param isGood false for a result that should be asked for again soon
   */
  get<T>(key: string, read: (round: Round) => Promise<T>, isGood?: (result: T) => boolean): Promise<T> {
    return watched(this.#current(), key, read, isGood);
  }

  /**
   * A result about any application, from what the other queries leave of the allowance.
   * @param differ whether the contract can have different results for applications
   * @returns null if it cannot
   * @throws ServiceError RESOURCE_EXHAUSTED, too
   */
  async aboutApp<T>(
    appId: string,
    sender: string,
    differ: Question<boolean>,
    question: Question<T>,
  ): Promise<T | null> {
    const reading = this.#current(true);
    const { answer: isNeeded, voters } = await watched(reading, 'applications differ', (round) => round.agreed(differ));
    if (!isNeeded) return null;
    const read = async (round: Round): Promise<T> => (await round.agreed(question)).answer;
    if (reading.results.has(appId)) return kept(reading, appId, read);
    const cost = voters.every(({ view }) => view.head === view.confirmed) ? 1 : 2;
    this.#admit(reading, sender, cost);
    reading.appRequests += cost;
    this.#promised += cost;
    return kept(reading, appId, read).finally(() => (this.#promised -= cost));
  }

  /**
   * Goes on with the blocks of a release, which has found other roots there. This reading cannot wait for its requests,
   * and without them every replica would fail its probes. Only the contract's owner changes the roots.
   */
  follow(round: Round): void {
    for (const allowance of this.#chain.allowances) allowance.refill();
    this.#begin(this.#chain.adopted(round));
  }

  /** A sender gets no more than it leaves for the others. Nobody gets what overdue blocks are waiting for. */
  #admit(reading: Reading, sender: string, cost: number): void {
    const now = this.#now();
    this.#askers = this.#askers.filter(({ at }) => now - at < WINDOW_MS);
    const had = this.#isShared ? this.#askers.filter((asker) => asker.sender === sender).length : 0;
    if (now - reading.at >= WINDOW_MS || !this.#quorumHas(({ left }) => left - this.#promised >= had + cost))
      throw new ServiceError(
        'RESOURCE_EXHAUSTED',
        `the chain was asked about too many applications, or probes have used its allowance; try again in ${WINDOW_MS / 1000} s`,
      );
    this.#askers.push({ sender, at: now });
  }

  /** New blocks are read when they are due, and a quorum has as many requests left as the last ones took. */
  #current(isForApp = false): Reading {
    const reading = this.#reading;
    if (reading === null) return this.#begin(this.#chain.newRound());
    const age = this.#now() - reading.at;
    const affords = (more: number): boolean =>
      this.#quorumHas(({ left, spent }, index) => {
        const cost = spent - (reading.spentBefore[index] ?? 0) - reading.appRequests;
        return left >= Math.min(SLOTS, Math.max(1, cost)) + more;
      });
    const isDue = age >= (reading.isBad ? REUSE_MS.bad : REUSE_MS.good);
    const isWanted = isForApp && age >= REUSE_MS.app;
    return (isDue && affords(0)) || (isWanted && affords(APP_RESERVE)) ? this.#begin(this.#chain.newRound()) : reading;
  }

  #begin(round: Round): Reading {
    const spentBefore = this.#chain.allowances.map(({ spent }) => spent);
    return (this.#reading = { at: this.#now(), round, results: new Map(), spentBefore, appRequests: 0, isBad: false });
  }

  #quorumHas(enough: (allowance: Allowance, index: number) => boolean): boolean {
    return this.#chain.allowances.filter(enough).length >= this.#chain.config.quorum;
  }
}

/** As `kept`. A failure, or a result that is not good, shortens the life of the reading. */
function watched<T>(
  reading: Reading,
  key: string,
  read: (round: Round) => Promise<T>,
  isGood: (result: T) => boolean = () => true,
): Promise<T> {
  return kept(reading, key, async (round) => {
    try {
      const result = await read(round);
      reading.isBad ||= !isGood(result);
      return result;
    } catch (error) {
      reading.isBad = true;
      throw error;
    }
  });
}

function kept<T>({ results, round }: Reading, key: string, read: (round: Round) => Promise<T>): Promise<T> {
  const result = (results.get(key) as Promise<T> | undefined) ?? read(round);
  results.set(key, result);
  return result;
}
