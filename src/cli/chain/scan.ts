// One provider's search for a contract's events, in pages as wide as that provider allows (spec/chain.md section 2.7).
import { setTimeout as delay } from 'node:timers/promises';
import type { Endpoint } from '../../kms/policy/chain/endpoint.ts';
import { NoVote, readBytes } from '../../kms/policy/chain/votes.ts';
import { askForEvents, type ChainEvent, type EventFilter, quantity } from './events.ts';

/** Blocks in one request. Providers word their limits differently, so the sizes are tried in turn. */
const PAGE_SIZES = [Infinity, 100_000, 10_000, 2_000, 1_000, 500, 100, 10, 5, 1];
/** Pages that are asked for together, once their size has worked. */
const WAVE = 16;
/** Milliseconds before each repetition of a page whose size has worked. */
const REPEAT_MS = [100, 400];
/** Milliseconds for which a provider may fail without a break. It gets a quarter of the time for which it has worked. */
const PATIENCE_MS = { least: 500, most: 90_000 };
/**
 * In pages below `blocks`, a year of Base takes days. Such a search ends after `pages`, or after `firstPages` if the
 * state shows that the contract is older than the rest would reach.
 */
const NARROW = { blocks: 100, pages: 10_000, firstPages: 500 };

export interface Search extends EventFilter {
  readonly head: number;
  /** True if these events include those of the contract's creation. */
  readonly hasCreation: (events: readonly ChainEvent[]) => boolean;
}

export class Scan {
  /** The newest block that has yet to be searched. */
  next: number;
  readonly endpoint: Endpoint;
  readonly #search: Search;
  readonly #isAwaited: () => boolean;
  /** The newest first. */
  readonly #pages: (readonly ChainEvent[])[] = [];
  #narrowPages = 0;

  constructor(endpoint: Endpoint, search: Search, isAwaited: () => boolean) {
    this.endpoint = endpoint;
    this.next = search.head;
    this.#search = search;
    this.#isAwaited = isAwaited;
  }

  /** All that the provider has shown so far, the oldest first. */
  get events(): readonly ChainEvent[] {
    return this.#pages.toReversed().flat();
  }

  /** Goes back from the head to the creation of the contract. @throws NoVote if it does not get there */
  async run(): Promise<void> {
    const started = performance.now();
    let [level, workedAt] = [0, started];
    // Only the first page of a size is `untried`, or `wider` if it follows a smaller size that works.
    let standing: 'untried' | 'wider' | 'working' = 'untried';
    // A wider page is tried after `pause` waves. Each refusal of one makes that pause longer.
    let [waves, pause] = [0, 2];
    while (this.next >= 0) {
      if (!this.#isAwaited()) throw this.#stopped(`${this.endpoint.origin} was not waited for`);
      const size = Math.min(PAGE_SIZES[level] ?? 1, this.next + 1);
      const outcome = await this.#wave(size, standing === 'working');
      if (outcome === 'created') return;
      if (outcome === 'searched') {
        [standing, workedAt] = ['working', performance.now()];
        await this.#endIfTooNarrow(size);
        if (++waves >= pause && level > 0 && this.next >= size * WAVE) [level, standing] = [level - 1, 'wider'];
      } else if (standing === 'wider') [level, standing, waves, pause] = [level + 1, 'working', 0, pause * 4];
      else {
        const failedMs = performance.now() - workedAt;
        const isPatient = failedMs < Math.max(PATIENCE_MS.least, (workedAt - started) / 4);
        if (failedMs > PATIENCE_MS.most || (size === 1 && !isPatient)) throw this.#stopped(outcome.message);
        if (size === 1) await delay(PATIENCE_MS.least);
        else level = PAGE_SIZES.findIndex((smaller) => smaller < size);
        [standing, waves, pause] = ['untried', 0, 2];
      }
    }
    // A node that has dropped old receipts answers with no events, and no error.
    throw new NoVote(`${this.endpoint.origin} shows no event of its creation, so it may have dropped old events`);
  }

  async #wave(size: number, hasWorked: boolean): Promise<'created' | 'searched' | NoVote> {
    const count = hasWorked ? Math.min(WAVE, Math.ceil((this.next + 1) / size)) : 1;
    const ends = Array.from({ length: count }, (_, page) => this.next - page * size);
    const pages = await Promise.all(ends.map((last) => this.#page(last, size, hasWorked ? REPEAT_MS : [])));
    for (const page of pages) {
      if (page instanceof NoVote) return page;
      if (page.length > 0) this.#pages.push(page);
      this.next -= size;
      this.#narrowPages = size < NARROW.blocks ? this.#narrowPages + 1 : 0;
      if (this.#search.hasCreation(page)) return 'created';
    }
    return 'searched';
  }

  async #page(last: number, size: number, pauses: readonly number[]): Promise<readonly ChainEvent[] | NoVote> {
    try {
      return await askForEvents(this.endpoint, this.#search, Math.max(0, last + 1 - size), last, this.#isAwaited);
    } catch (error) {
      if (!(error instanceof NoVote)) throw error;
      const [pause, ...later] = pauses;
      if (pause === undefined || !this.#isAwaited()) return error;
      await delay(pause);
      return this.#page(last, size, later);
    }
  }

  async #endIfTooNarrow(size: number): Promise<void> {
    const left = NARROW.pages - this.#narrowPages;
    const isDue = this.#narrowPages >= NARROW.firstPages && this.#narrowPages < NARROW.firstPages + WAVE;
    if (left <= 0 || (isDue && (await this.#existedAt(this.next - left * size))))
      throw this.#stopped(
        `${this.endpoint.origin} searches only ${size} blocks at once, and would need more than ${NARROW.pages} requests`,
      );
  }

  /** False too if the provider no longer has that state. */
  #existedAt(block: number): Promise<boolean> {
    return this.endpoint.ask('eth_getCode', [this.#search.address, quantity(Math.max(0, block))], readBytes).then(
      (code) => code !== '0x',
      () => false,
    );
  }

  #stopped(reason: string): NoVote {
    return new NoVote(`${reason}, so it has searched no block before ${this.next + 1}`);
  }
}
