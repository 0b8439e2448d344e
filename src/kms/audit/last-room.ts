/**
 * Divides the room that is left in the log when the disk is full: an application may use as much as remains for the
 * others. So one that asks without end cannot take the keys of all.
 */
export class LastRoom {
  readonly #used = new Map<string, number>();
  /** True once an application has been refused. */
  isSpent = false;

  /** False when `appId` has had its part of the `room` bytes. Without room for anybody it is for the write to fail. */
  admits(appId: string, bytes: number, room: number): boolean {
    const used = (this.#used.get(appId) ?? 0) + bytes;
    const isAdmitted = used <= room || bytes > room;
    if (isAdmitted) this.#used.set(appId, used);
    else this.isSpent = true;
    return isAdmitted;
  }

  /** There is room again. */
  reset(): void {
    this.#used.clear();
    this.isSpent = false;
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
