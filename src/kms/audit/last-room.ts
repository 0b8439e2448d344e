/** Milliseconds for which an application counts as a caller of this KMS. */
const CALLER_MS = 3_600_000;

/**
 * Divides the room that is left in the log when the disk is full: an application may use as much as remains for the
 * others. So one that asks without end cannot take the keys of all.
 */
export class LastRoom {
  readonly #used = new Map<string, number>();
  readonly #refused = new Set<string>();
  /** The last two applications that asked, the latest first. */
  #callers: readonly { readonly appId: string; readonly at: number }[] = [];

  /**
   * False when `appId` has had its part of the `room` bytes. Without room for anybody it is for the write to fail.
   * @param room null while the disk is not full
   */
  admits(appId: string, bytes: number, room: number | null): boolean {
    const others = this.#callers.filter((one) => one.appId !== appId);
    this.#callers = [{ appId, at: performance.now() }, ...others.slice(0, 1)];
    if (room === null) return true;
    const used = (this.#used.get(appId) ?? 0) + bytes;
    const isAdmitted = used <= room || bytes > room;
    if (isAdmitted) this.#used.set(appId, used);
    else this.#refused.add(appId);
    return isAdmitted;
  }

  /**
   * True when callers should go elsewhere. One refused application beside others is not enough: it could do the same
   * to every replica, and a balancer would then keep the others from the room that was left for them.
   */
  get isSpent(): boolean {
    if (this.#refused.size !== 1) return this.#refused.size > 1;
    return this.#callers.every(({ appId, at }) => this.#refused.has(appId) || performance.now() - at > CALLER_MS);
  }

  /** There is room again. */
  reset(): void {
    this.#used.clear();
    this.#refused.clear();
  }
}

/**
 * The end of a file is a reserve for as long as no next file can be allocated. Each kind of record leaves this part of
 * it to the kinds after it. So neither restarts nor scheduled backups use up the room for a handover or a deletion.
 */
export const LEAVES = { usual: 1, signature: 0.5, administration: 0.25, wayOut: 0 } as const;

export function partLeftBy(record: object): number {
  const kind = 'release' in record ? record.release : 'event' in record ? record.event : null;
  if (kind === 'GetKmsKey' || kind === 'retention' || 'archived' in record) return LEAVES.wayOut;
  return kind === 'CreateBackup' || ('event' in record && kind !== 'time') ? LEAVES.administration : LEAVES.usual;
}
