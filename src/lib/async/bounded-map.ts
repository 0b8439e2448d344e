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
  readonly #bounds: MapBounds;
  /** Least recently used first. */
  readonly #entries = new Map<string, V>();
  /** Moving an entry makes the map allocate, which the last one can do without. */
  #lastKey: string | null = null;

  constructor(bounds: MapBounds) {
    this.#bounds = bounds;
  }

  get size(): number {
    return this.#entries.size;
  }

  get(key: string): V | undefined {
    const value = this.#entries.get(key);
    if (value === undefined || key === this.#lastKey) return value;
    this.#lastKey = key;
    this.#entries.delete(key);
    this.#entries.set(key, value);
    return value;
  }

  set(key: string, value: V): void {
    if (key.length > this.#bounds.maxKeyLength) return;
    this.#lastKey = key;
    this.#entries.delete(key);
    this.#entries.set(key, value);
    if (this.#entries.size <= this.#bounds.capacity) return;
    const oldest = this.#entries.keys().next();
    if (oldest.done !== true) this.#entries.delete(oldest.value);
  }

  delete(key: string): void {
    this.#entries.delete(key);
  }

  clear(): void {
    this.#entries.clear();
  }

  /** All entries, least recently used first. Does not affect eviction order. */
  entries(): readonly (readonly [key: string, value: V])[] {
    return [...this.#entries];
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
