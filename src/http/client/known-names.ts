import { isIP } from 'node:net';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { LookupFailed, NotConnected } from './failures.ts';
import { onAbort } from './on-abort.ts';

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
  /**
   * A lookup that has run this long no longer stands in the way of a new one, since glibc has no limit for DNS over TCP.
   * Each lookup holds a thread, so the time doubles with each that is still running.
   */
  stuckMs: 30_000,
  /** A name is looked up again this long after its last lookup, so that a quiet process does not hold an old answer. */
  refreshMs: 30_000,
  /** A name that no caller has wanted for this long is forgotten. */
  unusedMs: 3_600_000,
};

const NAMES = { capacity: 1024, maxKeyLength: 255 };

interface Lookup {
  readonly startedAt: number;
  /** Each is called when the lookup ends, with its error if it failed. */
  readonly waiters: Set<(error: unknown) => void>;
}

interface Name {
  addresses: readonly string[];
  /** The last addresses of a family that the answers have lacked since. */
  vanished: { readonly addresses: readonly string[]; readonly usableUntil: number };
  /** When the lookup began that gave `addresses`. */
  askedAt: number;
  answeredAt: number;
  usableUntil: number;
  freshUntil: number;
  wantedAt: number;
  /** The newest lookup, while it runs. */
  lookup: Lookup | null;
  /** Lookups that have not ended, the replaced ones too. */
  running: number;
  refresh: NodeJS.Timeout | null;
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
    name.wantedAt = now;
    if (isUsable(name) && now < name.freshUntil) return name.addresses;

    const lookup = this.#lookupUnderWay(host, name);
    const waitMs = isUsable(name) ? lookup.startedAt + LIMITS.patienceMs - now : LIMITS.firstAnswerMs;
    const error = waitMs > 0 ? await endOf(lookup, waitMs, signal) : null;
    signal.throwIfAborted();
    if (isUsable(name)) return name.addresses;
    throw error ?? new NotConnected(`the lookup of ${host} did not end within ${Math.round(waitMs)} ms`);
  }

  /** Makes the next caller look the name up again, because none of its addresses worked. */
  doubt(host: string): void {
    const name = this.#names.get(host);
    if (name !== undefined) name.freshUntil = 0;
  }

  /**
   * Addresses for when those of the last answer do not work. If only its query for IPv4 or only that for IPv6 fails, glibc
   * gives the other family's addresses without an error.
   */
  lastResort(host: string): readonly string[] {
    const vanished = this.#names.get(host)?.vanished;
    return vanished !== undefined && performance.now() < vanished.usableUntil ? vanished.addresses : [];
  }

  /** True when the name's last answer lacks this address, and it is no last resort. */
  hasLeft(host: string, address: string): boolean {
    const addresses = this.#names.get(host)?.addresses ?? [];
    return addresses.length > 0 && !addresses.includes(address) && !this.lastResort(host).includes(address);
  }

  #lookupUnderWay(host: string, name: Name): Lookup {
    const stuckMs = LIMITS.stuckMs * 2 ** (name.running - 1);
    if (name.lookup === null || performance.now() >= name.lookup.startedAt + stuckMs)
      name.lookup = this.#start(host, name);
    return name.lookup;
  }

  #start(host: string, name: Name): Lookup {
    const lookup: Lookup = { startedAt: performance.now(), waiters: new Set() };
    const end = (error: unknown): void => {
      name.running--;
      if (name.lookup === lookup) {
        name.freshUntil = performance.now() + LIMITS.freshMs;
        name.lookup = null;
      }
      for (const waiter of lookup.waiters) waiter(error);
    };
    name.running++;
    this.#lookUp(host).then(
      (addresses) => {
        recordAnswer(name, lookup, addresses);
        this.#refreshLater(host, name);
        return end(null);
      },
      (error: unknown) => {
        recordFailure(name, lookup, error);
        end(error);
      },
    );
    return lookup;
  }

  #refreshLater(host: string, name: Name): void {
    const refresh = (): void => {
      if (this.#names.get(host) !== name || !isUsable(name)) return;
      if (performance.now() - name.wantedAt >= LIMITS.unusedMs) return this.#names.delete(host);
      this.#lookupUnderWay(host, name);
      this.#refreshLater(host, name);
    };
    clearTimeout(name.refresh ?? undefined);
    name.refresh = setTimeout(refresh, LIMITS.refreshMs).unref();
  }
}

function recordAnswer(name: Name, { startedAt }: Lookup, addresses: readonly string[]): void {
  // A lookup that was replaced may end after its successor.
  if (startedAt < name.askedAt) return;
  const lacksFamilyOf = (old: string): boolean => addresses.every((address) => isIP(address) !== isIP(old));
  const lost = name.addresses.filter(lacksFamilyOf);
  name.vanished =
    lost.length > 0
      ? { addresses: lost, usableUntil: name.usableUntil }
      : { ...name.vanished, addresses: name.vanished.addresses.filter(lacksFamilyOf) };
  name.addresses = addresses;
  name.askedAt = startedAt;
  name.answeredAt = performance.now();
  name.usableUntil = name.answeredAt + LIMITS.lastGoodMs;
}

function recordFailure(name: Name, { startedAt }: Lookup, error: unknown): void {
  const isDenied = error instanceof LookupFailed && error.isDenial;
  if (isDenied && performance.now() - startedAt < LIMITS.denialMs)
    name.usableUntil = name.answeredAt + LIMITS.deletedMs;
}

function unknownName(): Name {
  const never = { askedAt: -Infinity, answeredAt: -Infinity, usableUntil: -Infinity, wantedAt: -Infinity };
  const vanished = { addresses: [], usableUntil: -Infinity };
  return { ...never, addresses: [], vanished, freshUntil: 0, lookup: null, running: 0, refresh: null };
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
