// Finds a contract's events by the word of a quorum, whose members may have different limits (spec/chain.md section 2.7).
import { settledSoon } from '../../lib/async/settled-soon.ts';
import type { Chain } from '../../kms/policy/chain/chain.ts';
import { ChainOutage } from '../../kms/policy/chain/quorum.ts';
import { NoVote } from '../../kms/policy/chain/votes.ts';
import { askForEvents, type ChainEvent, type EventFilter } from './events.ts';
import { inParallel } from './in-parallel.ts';
import { Scan, type Search } from './scan.ts';

/** Milliseconds for which the other providers may still show something, once a quorum has finished. */
const GRACE_MS = 300;

export interface FoundEvents {
  /** Those on which a quorum agrees, the oldest first. */
  readonly events: readonly ChainEvent[];
  /** The events of each provider. Use only those that the state confirms. */
  readonly shown: readonly (readonly ChainEvent[])[];
  /** Says why there may be other events; null if there are none. */
  readonly gap: string | null;
}

export class EventReader {
  readonly #chain: Chain;
  readonly #running = new Set<readonly Scan[]>();

  constructor(chain: Chain) {
    this.#chain = chain;
  }

  /** The block back to which a quorum has come in the slowest search; null while none runs. */
  get reached(): number | null {
    const { quorum } = this.#chain.config;
    const blocks = [...this.#running].map(
      (scans) => scans.map(({ next }) => next + 1).sort((a, b) => a - b)[quorum - 1] ?? 0,
    );
    return blocks.length === 0 ? null : Math.max(...blocks);
  }

  /** Each provider searches by itself, so that one with narrow pages slows no other. */
  async search(search: Search): Promise<FoundEvents> {
    const { quorum, config, closed } = this.#chain;
    const scans: readonly Scan[] = quorum.endpoints.map(
      (endpoint) => new Scan(endpoint, search, () => this.#running.has(scans) && !closed.aborted),
    );
    this.#running.add(scans);
    const runs = scans.map((scan) => scan.run());
    const ends = await settledSoon(runs, config.quorum, GRACE_MS);
    this.#running.delete(scans);
    const failures = ends.flatMap((end) => (end?.status === 'rejected' ? [reasonOf(end.reason)] : []));
    const whole = scans
      .filter((_, index) => ends[index]?.status === 'fulfilled')
      .map(({ endpoint }) => endpoint.origin);
    const shown = scans.map(({ events }) => events);
    const { events, dispute } = await this.#agreedAmong(search, shown);
    if (whole.length >= config.quorum) return { events, shown, gap: dispute };
    const exception = whole.length === 0 ? [] : [`only ${whole.join(', ')} searched all`];
    return { events, shown, gap: [...failures, ...exception].join('; ') };
  }

  /** Every provider can search a single block. @throws PolicyError BACKEND_CHAIN_UNAVAILABLE */
  inBlock(filter: EventFilter, block: number): Promise<readonly ChainEvent[]> {
    return this.#chain.quorum.agreed(`the events of block ${block}`, (endpoint, isAwaited) =>
      askForEvents(endpoint, filter, block, block, isAwaited),
    );
  }

  /** Asks again about each block whose events fewer than a quorum have shown alike. */
  async #agreedAmong(
    filter: EventFilter,
    shown: FoundEvents['shown'],
  ): Promise<{ readonly events: readonly ChainEvent[]; readonly dispute: string | null }> {
    const byProvider = shown.map((events) => Map.groupBy(events, ({ block }) => block));
    const blocks = [...new Set(shown.flat().map(({ block }) => block))].sort((a, b) => a - b);
    let dispute: string | null = null;
    const agreed = await inParallel(blocks, async (block) => {
      const votes = byProvider.map((events) => events.get(block)).filter((events) => events !== undefined);
      const camps = Map.groupBy(votes, (events) => JSON.stringify(events));
      const [events] = [...camps.values()].find((camp) => camp.length >= this.#chain.config.quorum) ?? [];
      if (events !== undefined) return events;
      return this.inBlock(filter, block).catch((error: unknown) => {
        if (!(error instanceof ChainOutage)) throw error;
        dispute ??= error.reason;
        return [];
      });
    });
    return { events: agreed.flat(), dispute };
  }
}

function reasonOf(error: unknown): string {
  if (error instanceof NoVote) return error.message;
  throw error;
}
