/** Items waiting in lanes: first come, first served within a lane, and the lanes take turns. */
export class FairLanes<T> {
  /** In the order of their turns; never an empty lane. */
  readonly #lanes = new Map<string, T[]>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** A new lane gets its turn after all others. */
  add(lane: string, item: T): void {
    const items = this.#lanes.get(lane);
    if (items === undefined) this.#lanes.set(lane, [item]);
    else items.push(item);
    this.#size++;
  }

  /** Removes and returns the next item, or undefined when none waits. Its lane goes to the end of the round. */
  take(): T | undefined {
    const next = this.#lanes.entries().next();
    if (next.done === true) return undefined;
    const [lane, items] = next.value;
    const item = items.shift();
    this.#lanes.delete(lane);
    if (items.length > 0) this.#lanes.set(lane, items);
    this.#size--;
    return item;
  }

  /** @returns true if it was there */
  remove(lane: string, item: T): boolean {
    const items = this.#lanes.get(lane) ?? [];
    const at = items.indexOf(item);
    if (at < 0) return false;
    items.splice(at, 1);
    if (items.length === 0) this.#lanes.delete(lane);
    this.#size--;
    return true;
  }

  /** Number of waiting items that would be taken before one added to `lane` now. */
  ahead(lane: string): number {
    const own = this.#lanes.get(lane)?.length ?? 0;
    let count = own;
    // Until the round reaches this lane, each other lane gets one more turn.
    let before = true;
    for (const [name, items] of this.#lanes) {
      if (name === lane) before = false;
      else count += Math.min(items.length, before ? own + 1 : own);
    }
    return count;
  }
}
