import type { Reason, RefusedMachine, Refusal } from './explain-refusal.ts';

const MAX_ENTRIES = 256;
/** Largest part of the list that one machine can fill, whatever applications it claims to run. */
const MAX_PER_MACHINE = 64;

/** What was refused, how often, and when (unix seconds). */
export interface ListedRefusal extends Refusal {
  readonly count: number;
  readonly firstAt: number;
  readonly lastAt: number;
}

/**
 * The machines that were refused lately, one entry for equal ones. A machine that claims to be many applications loses
 * its own entries first, so it cannot push out those of others.
 */
export class RefusalList {
  /** The one seen last is at the end. */
  readonly #entries = new Map<string, ListedRefusal>();

  /** @returns true when the machine is new to the list, or its reasons are */
  add(refusal: Refusal, now: number): boolean {
    const key = refusalKey(refusal);
    const known = this.#entries.get(key);
    if (known === undefined) this.#makeRoom(refusal.machine);
    this.#entries.delete(key);
    this.#entries.set(key, {
      ...refusal,
      count: (known?.count ?? 0) + 1,
      firstAt: known?.firstAt ?? now,
      lastAt: now,
    });
    return known === undefined || textOf(known.reasons) !== textOf(refusal.reasons);
  }

  /** The one seen last comes first. */
  get entries(): readonly ListedRefusal[] {
    return [...this.#entries.values()].toReversed();
  }

  /** Drops the oldest entry of the largest application of a machine that has too many, or the most. */
  #makeRoom(machine: string): void {
    const all = [...this.#entries.values()];
    const own = all.filter((entry) => entry.machine === machine);
    if (own.length < MAX_PER_MACHINE && all.length < MAX_ENTRIES) return;
    const most = own.length >= MAX_PER_MACHINE ? own : largestGroup(all, (entry) => entry.machine);
    const [oldest] = largestGroup(most, ({ info }) => info.appId);
    if (oldest !== undefined) this.#entries.delete(refusalKey(oldest));
  }
}

/** Equal for equal machines. Instances of an application differ in their measurement, which does not count. */
export function refusalKey({ as, info, machine }: RefusedMachine): string {
  const { appId, composeHash, osImageHash, mrAggregated } = info;
  return [as, machine, appId, composeHash, osImageHash, as === 'kms' ? mrAggregated : ''].join(' ');
}

function textOf(reasons: readonly Reason[]): string {
  return reasons.map(({ code, text }) => `${code} ${text}`).join('\n');
}

function largestGroup<T>(entries: readonly T[], nameOf: (entry: T) => string): readonly T[] {
  const groups = new Map<string, T[]>();
  for (const entry of entries) {
    const name = nameOf(entry);
    const group = groups.get(name);
    if (group === undefined) groups.set(name, [entry]);
    else group.push(entry);
  }
  return [...groups.values()].reduce((a, b) => (b.length > a.length ? b : a), []);
}
