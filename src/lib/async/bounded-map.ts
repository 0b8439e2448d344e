// The main entry of the package is minified, which auditors could not read.
import { LRUCache } from 'lru-cache/raw';

export interface MapBounds {
  /** Entries kept. */
  readonly capacity: number;
  /** Longest key kept, in UTF-16 units. Without this limit, a client that chooses the keys could fill the memory. */
  readonly maxKeyLength: number;
}

/**
 * Cache of the `capacity` most recently used values. A value under a key longer than `maxKeyLength` is not kept. Use it
 * only for values that can be made again, since any may be evicted at any time.
 */
export class BoundedMap<V extends object> {
  /** It stays private, because the SDK ships the declaration of this class without the library. */
  readonly #entries: LRUCache<string, V>;

  constructor({ capacity, maxKeyLength }: MapBounds) {
    // The library refuses an entry above `maxSize`. Its option `max` would allocate the whole capacity at once.
    this.#entries = new LRUCache({
      maxSize: capacity,
      sizeCalculation: (_value, key) => (key.length > maxKeyLength ? capacity + 1 : 1),
    });
  }

  get size(): number {
    return this.#entries.size;
  }

  get(key: string): V | undefined {
    return this.#entries.get(key);
  }

  set(key: string, value: V): void {
    this.#entries.set(key, value);
  }

  delete(key: string): void {
    this.#entries.delete(key);
  }

  clear(): void {
    this.#entries.clear();
  }

  /** All entries, least recently used first. Does not affect eviction order. */
  entries(): readonly (readonly [key: string, value: V])[] {
    return [...this.#entries].toReversed();
  }

  /** The value kept under `key`, or the one `create` gives. A throwing `create` leaves nothing behind. */
  getOrCreate(key: string, create: () => V): V {
    const known = this.get(key);
    if (known !== undefined) return known;
    const value = create();
    this.set(key, value);
    return value;
  }
}
