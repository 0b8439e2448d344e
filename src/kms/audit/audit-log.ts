import { setImmediate as nextTurn } from 'node:timers/promises';
import { hex } from '../../lib/encoding/hex.ts';
import { AuditLogError } from '../../lib/errors/audit-log-error.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { Log } from '../../lib/log/log.ts';
import type { BackupRecord } from '../backup/create-backup.ts';
import type { AuditKeys, LogCheckpoint } from './log-checkpoint.ts';
import type { Release, ReleaseLog } from '../release/release-log.ts';
import { type Batch, batchAfter, CHECKPOINT_RECORDS, membersOf } from './batch.ts';
import { type ChainEnd, NO_RECORDS } from './chain.ts';
import { LastRoom, LEAVES, partLeftBy } from './last-room.ts';
import type { DiskUsage, RecordStore } from './record-store.ts';
import { releaseMembers } from './release-members.ts';
import { type StartOptions, startRecord } from './start-record.ts';

/** Bytes written at once, unless a single record is longer. */
const MAX_WRITE = 256 * 1024;
/** Room that ends a failure on a full disk. A checkpoint may fit where no release does. */
const RELEASE_BYTES = 4096;
/** Milliseconds after which a checkpoint follows when there are new records. */
const CHECKPOINT_MS = 60_000;
/** Milliseconds between two looks at what is not in order. */
const TEND_MS = 5_000;
/** Milliseconds for which releases are refused at once after a failure, so that a broken disk is not tried for each. */
const PAUSE_MS = 1_000;
/** Milliseconds after which a write that has not ended counts as failed. A call has twice as long. */
const STALL_MS = 15_000;

export interface AuditLogOptions extends StartOptions {
  readonly keys: AuditKeys;
  /** secp256k1 root public key, hex. */
  readonly root: string;
  readonly random: (length: number) => Uint8Array;
  readonly log: Log;
}

interface Waiting {
  /** Members of the record, JSON without braces; "" to ask only for a signature. */
  readonly members: string;
  /** True when a checkpoint must follow in the same write. */
  readonly sign: boolean;
  /** The part of the reserve that it may not use. */
  readonly leaves: number;
  readonly done: () => void;
  readonly failed: (error: unknown) => void;
}

/**
 * The hash-chained log of everything released. Records that come while others are being written are written together
 * after them, so a burst of callers shares one sync.
 */
export class AuditLog implements ReleaseLog {
  readonly #options: AuditLogOptions;
  #waiting: Waiting[] = [];
  #writing: Promise<void> | null = null;
  /** Name of the log; "" until it was opened. */
  #name = '';
  #end: ChainEnd = NO_RECORDS;
  /** As in `FoundLog`. */
  #latest = '';
  /** Members of the record that says how the log was found; null once it is written. */
  #start: string | null = null;
  #failure: { readonly error: unknown; readonly at: number } | null = null;
  /** True while a write is overdue. It cannot be cancelled, so no other begins. */
  #isStalled = false;
  #isMeasuring = false;
  #nextProblem: string | null = null;
  #usage: DiskUsage | null = null;
  readonly #lastRoom = new LastRoom();
  /** The last one written. */
  #checkpoint: LogCheckpoint | null = null;
  #signedAt = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(options: AuditLogOptions) {
    this.#options = options;
  }

  /** Opens the log. When that fails, it is said, and tried again while the KMS runs. */
  async start(): Promise<void> {
    this.#timer = setInterval(() => this.#tend(), TEND_MS).unref();
    await this.#sign();
    this.#tend();
  }

  append(release: Release): Promise<void> {
    const record = releaseMembers(release, this.#options.keys);
    if (release.method === 'GetKmsKey') return this.#appendExport(record);
    const failure = this.#failure;
    if (failure !== null && performance.now() - failure.at < PAUSE_MS) return Promise.reject(refusal(failure.error));
    const members = membersOf(record);
    const { room, reserve } = this.#options.store;
    const { appId } = release.admission.bootInfo;
    // Clients repeat a call after NOT_READY, and so reach another replica behind a balancer.
    if (this.#nextProblem !== null && !this.#lastRoom.admits(appId, members.length, room - reserve))
      return Promise.reject(
        new ServiceError('NOT_READY', 'the disk of the audit log is full, and what is left is for others'),
      );
    return this.#queue(members, false, LEAVES.usual);
  }

  appendBackup(peer: string, backup: BackupRecord): Promise<void> {
    return this.#appendExport({ release: 'CreateBackup', peer, backup });
  }

  /** A measured KMS cannot be given another folder, so one that cannot be written must not trap the roots. */
  async #appendExport(record: object): Promise<void> {
    await this.appendSigned(record).catch(() =>
      this.#options.log.error({ export: record }, 'root keys leave this KMS, and the audit log cannot record that'),
    );
  }

  /** Records an export of the roots, or an act of the KMS itself. Resolves when it is on the disk with a signature. */
  appendSigned(record: object): Promise<void> {
    return this.#queue(membersOf(record), true, partLeftBy(record));
  }

  /** Resolves when a signature covers every record so far. */
  async signNow(): Promise<void> {
    if (this.#checkpoint === null || this.#hasUnsigned) await this.#queue('', true, LEAVES.signature);
  }

  #queue(members: string, sign: boolean, leaves: number): Promise<void> {
    if (this.#isStalled) return Promise.reject(refusal(this.#failure?.error));
    return new Promise((done, failed) => {
      this.#waiting.push({ members, sign, leaves, done, failed });
      this.#writing ??= this.#writeAll();
    });
  }

  get openFile(): RecordStore['openFile'] {
    return this.#options.store.openFile;
  }

  /** Signed position of the log; null until it could be written. */
  get checkpoint(): LogCheckpoint | null {
    return this.#checkpoint;
  }

  /** Why callers of this KMS get no records now, and so no keys; null when all is well. */
  get problem(): string | null {
    if (this.#failure !== null) return messageChain(this.#failure.error);
    return this.#lastRoom.isSpent ? `the disk of the audit log is full: ${this.#nextProblem}` : null;
  }

  /** Why the next file cannot be allocated: releases will stop when the current one is full. */
  get nextProblem(): string | null {
    return this.#nextProblem;
  }

  /** As it was some seconds ago; null when that is not known. */
  get usage(): DiskUsage | null {
    return this.#usage;
  }

  get freeBytes(): number | null {
    return this.#usage?.free ?? null;
  }

  get count(): number {
    return this.#end.count;
  }

  async close(): Promise<void> {
    clearInterval(this.#timer);
    if ((this.#failure === null || this.#nextProblem !== null) && this.#hasUnsigned) await this.#sign();
    await this.#writing;
    await this.#options.store.close();
  }

  /** True when there are records after the last checkpoint, which is itself a record. */
  get #hasUnsigned(): boolean {
    return this.#end.count > (this.#checkpoint?.count ?? 0) + 1;
  }

  /** Never rejects. A start takes nothing from the reserve: its record waits for the next write. */
  async #sign(): Promise<void> {
    const leaves = this.#checkpoint !== null && this.#hasUnsigned ? LEAVES.signature : LEAVES.usual;
    await this.#queue('', true, leaves).catch(() => undefined);
  }

  /** Never rejects. */
  async #writeAll(): Promise<void> {
    while (this.#waiting.length > 0) {
      // Calls that arrived together reach the log in the same turn of the event loop.
      await nextTurn();
      const leaves = this.#waiting[0]?.leaves ?? LEAVES.usual;
      const batch = this.#take(leaves);
      const overdue = setTimeout(() => this.#stall(batch), STALL_MS).unref();
      try {
        await this.#write(batch, leaves);
        for (const { done } of batch) done();
      } catch (error) {
        this.#note(error);
        const all = [...batch, ...this.#waiting];
        this.#waiting = all.filter((each) => each.leaves < leaves);
        for (const each of all) if (each.leaves >= leaves) each.failed(refusal(error));
      } finally {
        clearTimeout(overdue);
        this.#isStalled = false;
      }
    }
    this.#writing = null;
  }

  /** The records of `batch` may still reach the disk, although their callers get nothing. */
  #stall(batch: readonly Waiting[]): void {
    const error = new Error(`its disk has not finished a write in ${STALL_MS} ms`);
    this.#note(error);
    this.#isStalled = true;
    for (const { failed } of [...batch, ...this.#waiting.splice(0)]) failed(refusal(error));
  }

  #take(leaves: number): readonly Waiting[] {
    let bytes = 0;
    const first = this.#waiting.findIndex(
      (each) => each.leaves !== leaves || (bytes += each.members.length) > MAX_WRITE,
    );
    return this.#waiting.splice(0, first === -1 ? this.#waiting.length : Math.max(1, first));
  }

  async #write(records: readonly Waiting[], leaves: number): Promise<void> {
    const { store, log } = this.#options;
    if (this.#name === '') await this.#open();
    let batch = this.#batch(records);
    const left = store.room - batch.bytes.length;
    let lacksRoom = false;
    if (left < store.reserve + RELEASE_BYTES)
      await store.prepareNext().catch((error: unknown) => {
        if (left < store.reserve * leaves) throw error;
        lacksRoom = true;
      });
    const isFull = store.room <= 0 || (!store.isFresh && left < 0);
    if (isFull) {
      await store.startNext(this.#end);
      batch = this.#batch(records);
    }
    await store.write(batch.bytes);
    if (isFull) void this.#prepareNext();
    this.#end = batch.end;
    this.#latest = batch.latest;
    this.#start = null;
    await store.flushed?.();
    if (batch.checkpoint !== null) {
      this.#checkpoint = batch.checkpoint;
      this.#signedAt = performance.now();
    }
    if (lacksRoom) return;
    if (this.#failure !== null) log.info({}, 'the audit log can be written again, and keys are released');
    this.#failure = null;
  }

  async #open(): Promise<void> {
    const found = await this.#options.store.open();
    this.#start = await startRecord(found, this.#options);
    this.#end = found.end;
    this.#latest = found.latest ?? '';
    this.#name = found.log ?? hex(this.#options.random(16));
  }

  #batch(waiting: readonly Waiting[]): Batch {
    const records = waiting.map(({ members }) => members).filter((members) => members !== '');
    const mustSign = waiting.some(({ sign }) => sign);
    const { store, keys, root } = this.#options;
    const content = {
      log: this.#name,
      root,
      latest: this.#latest,
      isFirst: store.isFresh,
      records: this.#start === null ? records : [this.#start, ...records],
      signFrom: mustSign || this.#checkpoint === null ? 0 : this.#checkpoint.count + CHECKPOINT_RECORDS + 1,
    };
    return batchAfter(this.#end, content, keys);
  }

  /** A checkpoint that is due, or another try after a failure; and the next file. */
  #tend(): void {
    if (this.#failure !== null || (this.#hasUnsigned && performance.now() - this.#signedAt >= CHECKPOINT_MS))
      void this.#sign();
    if (this.#name !== '') void this.#prepareNext();
    if (!this.#isMeasuring) void this.#measure();
  }

  /** One at a time, since each would keep one of libuv's threads while the disk hangs. */
  async #measure(): Promise<void> {
    this.#isMeasuring = true;
    this.#usage = (await this.#options.store.usage?.().catch(() => null)) ?? null;
    this.#isMeasuring = false;
  }

  async #prepareNext(): Promise<void> {
    const { store, log } = this.#options;
    try {
      await store.prepareNext();
      if (this.#nextProblem !== null) log.info({}, 'the next file of the audit log is allocated');
      this.#nextProblem = null;
      this.#lastRoom.reset();
    } catch (error) {
      const text = messageChain(error);
      if (this.#nextProblem === null)
        log.error(
          { error: text, roomBytes: store.room },
          'the next file of the audit log cannot be allocated: no key is released any more when the current one is full',
        );
      this.#nextProblem = text;
    }
  }

  #note(error: unknown): void {
    if (this.#failure === null)
      this.#options.log.error(
        { error: messageChain(error) },
        'the audit log cannot be written: no application gets a key or a certificate until it can. Mend its folder, or name another in core.audit.directory',
      );
    this.#failure = { error, at: performance.now() };
  }
}

function refusal(error: unknown): ServiceError {
  const cause = new AuditLogError('AUDIT_LOG_UNWRITABLE', 'no record', { cause: error });
  return new ServiceError('NOT_READY', 'the audit log cannot be written, and nothing is released without a record', {
    cause,
  });
}
