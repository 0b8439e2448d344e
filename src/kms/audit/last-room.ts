/**
 * Divides the room that is left in the log when the disk is full: an application may use as much as remains for the
 * others. So one that asks without end cannot take the keys of all.
 */
export class LastRoom {
  readonly #used = new Map<string, number>();

  /** False when `appId` has had its part of the `room` bytes. Without room for anybody it is for the write to fail. */
  admits(appId: string, bytes: number, room: number): boolean {
    const used = (this.#used.get(appId) ?? 0) + bytes;
    if (used > room && bytes <= room) return false;
    this.#used.set(appId, used);
    return true;
  }

  /** There is room again. */
  reset(): void {
    this.#used.clear();
  }
}
