import { BoundedMap } from '../../lib/async/bounded-map.js';
import { LookupFailed, NotConnected } from './failures.js';
import { onAbort } from './on-abort.js';

/** Milliseconds. docs/reference/limits.md states them for operators. */
const LIMITS = {
  /** After a lookup, its answer is used without another one. */
  freshMs: 5_000,
  /** A caller that could use an older answer waits until the new lookup has run this long. */
  patienceMs: 500,
  /** A caller without any answer waits this long. glibc gives each of up to three name servers 5 s. */
  firstAnswerMs: 16_000,
  /** The last good answer serves this long after it came. */
  lastGoodMs: 3_600_000,
  /** The same once the name is said not to exist. Some systems also say that when their name servers fail. */
  deletedMs: 60_000,
  /** A denial that took longer than this is put down to a silent name server. */
  denialMs: 1_000,
  /** A lookup that has run this long no longer stands in the way of a new one. glibc has no limit for DNS over TCP. */
  stuckMs: 120_000,
};

const NAMES = { capacity: 1024, maxKeyLength: 255 };

interface Lookup {
  readonly startedAt: number;
  /** Each is called when the lookup ends, with its error if it failed. */
  readonly waiters: Set<(error: unknown) => void>;
}

interface Name {
  addresses: readonly string[];
  answeredAt: number;
  usableUntil: number;
  freshUntil: number;
  lookup: Lookup | null;
}

/** The addresses of names. A name has one lookup under way, and its last good answer serves while lookups fail. */
export class KnownNames {
  readonly #names = new BoundedMap<Name>(NAMES);
  readonly #lookUp: (name: string) => Promise<readonly string[]>;

  constructor(lookUp: (name: string) => Promise<readonly string[]>) {
    this.#lookUp = lookUp;
  }

  /**
   * @param signal ends the wait. The lookup goes on, and its answer serves the next caller
   * @throws LookupFailed; NotConnected when no answer came in time; the signal's reason
   */
  async addressesOf(host: string, signal: AbortSignal): Promise<readonly string[]> {
    const name = this.#names.getOrCreate(host, unknownName);
    const now = performance.now();
    if (isUsable(name) && now < name.freshUntil) return name.addresses;

    const { patienceMs, firstAnswerMs, stuckMs } = LIMITS;
    if (name.lookup === null || now > name.lookup.startedAt + stuckMs) name.lookup = this.#start(host, name);
    const waitMs = isUsable(name) ? name.lookup.startedAt + patienceMs - now : firstAnswerMs;
    const error = waitMs > 0 ? await endOf(name.lookup, waitMs, signal) : null;
    signal.throwIfAborted();
    if (isUsable(name)) return name.addresses;
    throw error ?? new NotConnected(`the lookup of ${host} did not end within ${Math.round(waitMs)} ms`);
  }

  /** Makes the next caller look the name up again, because none of its addresses worked. */
  doubt(host: string): void {
    const name = this.#names.get(host);
    if (name !== undefined) name.freshUntil = 0;
  }

  #start(host: string, name: Name): Lookup {
    const lookup: Lookup = { startedAt: performance.now(), waiters: new Set() };
    const { freshMs, lastGoodMs, deletedMs, denialMs } = LIMITS;
    const answered = (addresses: readonly string[]): void => {
      name.addresses = addresses;
      name.answeredAt = performance.now();
      name.usableUntil = name.answeredAt + lastGoodMs;
    };
    const failed = (error: unknown): void => {
      const isDenied = error instanceof LookupFailed && error.code === 'ENOTFOUND';
      if (isDenied && performance.now() - lookup.startedAt < denialMs) name.usableUntil = name.answeredAt + deletedMs;
    };
    const end = (record: () => void, error: unknown): void => {
      // The result of a lookup that was replaced is older than that of its successor.
      if (name.lookup === lookup) {
        record();
        name.freshUntil = performance.now() + freshMs;
        name.lookup = null;
      }
      for (const waiter of lookup.waiters) waiter(error);
    };
    this.#lookUp(host).then(
      (addresses) => end(() => answered(addresses), null),
      (error: unknown) => end(() => failed(error), error),
    );
    return lookup;
  }
}

function unknownName(): Name {
  return { addresses: [], answeredAt: -Infinity, usableUntil: -Infinity, freshUntil: 0, lookup: null };
}

function isUsable({ usableUntil }: Name): boolean {
  return performance.now() < usableUntil;
}

/** The lookup's error; null if it succeeds, or if the time or the signal ends the wait first. */
function endOf({ waiters }: Lookup, waitMs: number, signal: AbortSignal): Promise<unknown> {
  if (signal.aborted) return Promise.resolve(null);
  return new Promise((resolve) => {
    const waiter = (error: unknown): void => {
      clearTimeout(timer);
      forget();
      waiters.delete(waiter);
      resolve(error);
    };
    const timer = setTimeout(waiter, waitMs, null);
    const forget = onAbort([signal], () => waiter(null));
    waiters.add(waiter);
  });
}
