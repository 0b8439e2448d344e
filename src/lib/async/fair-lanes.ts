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

  sendToEnd(lane: string): void {
    const items = this.#lanes.get(lane);
    if (this.#lanes.delete(lane) && items !== undefined) this.#lanes.set(lane, items);
  }

  /**
   * Number of waiting items that would be taken before one added to `lane` now, behind `own` items of that lane.
   * @param last a lane that will be sent to the end first
   */
  ahead(lane: string, own = this.#lanes.get(lane)?.length ?? 0, last?: string): number {
    let count = own;
    // Until the round reaches this lane, each other lane gets one more turn.
    let before = true;
    for (const [name, items] of this.#lanes) {
      if (name === lane) before = lane === last;
      else count += Math.min(items.length, before && name !== last ? own + 1 : own);
    }
    return count;
  }
}

/** The same for lanes that several callers share. The lanes take turns, and so do the callers within each. */
export class SharedLanes<T> {
  /** Has the name of a lane once for each of its items. */
  readonly #turns = new FairLanes<string>();
  readonly #lanes = new Map<string, FairLanes<T>>();

  get size(): number {
    return this.#turns.size;
  }

  add(lane: string, caller: string, item: T): void {
    const callers = this.#lanes.get(lane) ?? new FairLanes<T>();
    callers.add(caller, item);
    this.#lanes.set(lane, callers);
    this.#turns.add(lane, lane);
  }

  /** @param served the lane whose turn has just ended. Lanes that began to wait during it come before its next one */
  take(served: string): T | undefined {
    this.#turns.sendToEnd(served);
    const lane = this.#turns.take();
    if (lane === undefined) return undefined;
    const item = this.#lanes.get(lane)?.take();
    this.#dropIfEmpty(lane);
    return item;
  }

  remove(lane: string, caller: string, item: T): void {
    if (this.#lanes.get(lane)?.remove(caller, item)) this.#turns.remove(lane, lane);
    this.#dropIfEmpty(lane);
  }

  /** @param served the lane whose turn it is */
  ahead(lane: string, caller: string, served: string): number {
    return this.#turns.ahead(lane, this.#lanes.get(lane)?.ahead(caller) ?? 0, served);
  }

  #dropIfEmpty(lane: string): void {
    if (this.#lanes.get(lane)?.size === 0) this.#lanes.delete(lane);
  }
}
