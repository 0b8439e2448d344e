import { setTimeout as delay } from 'node:timers/promises';
import type { LogOutput } from './standard-error.ts';

/** Bytes buffered while writing fails. */
const MAX_KEPT = 512 * 1024;
/** Milliseconds between attempts to write. */
const AGAIN_MS = 20;
/** Milliseconds a slow reader has to take the last lines when the process ends. */
const END_MS = 1_000;
/** Milliseconds a reader has to take a record. */
const RECORD_MS = 2_000;

type Format = (entry: { readonly level: number; readonly time: number; readonly msg: string }) => string;

/**
 * Writes log lines synchronously, so that the last ones are out however the process ends. While writing fails (no
 * reader, full disk) the newest lines are buffered, and dropped ones are counted. Writing never waits or throws: a
 * log must not stop the service.
 */
export class LogDestination {
  readonly #output: LogOutput;
  readonly #format: Format;
  /** Written first and never dropped: the line that is being written, and records. */
  readonly #due: Buffer[] = [];
  /** How many of those must be written for the last record to be out. */
  #untilRecorded = 0;
  /** Tells whether the records that the output has taken have left this process. */
  #areRecordsOut = (): boolean => true;
  readonly #kept: Buffer[] = [];
  #keptBytes = 0;
  #isWaiting = false;
  /** Lines dropped since the last notice. */
  #gap = 0;
  #dropped = 0;

  /** @param format of the notice about dropped lines */
  constructor(output: LogOutput, format: Format = JSON.stringify) {
    this.#output = output;
    this.#format = format;
  }

  /** Lines dropped since the start. */
  get dropped(): number {
    return this.#dropped;
  }

  write(line: string): void {
    const bytes = Buffer.from(line, 'utf8');
    this.#kept.push(bytes);
    this.#keptBytes += bytes.length;
    if (this.#isWaiting) this.#makeRoom();
    else this.#writeOrWait();
  }

  /** Writes a line that must not be dropped. To bound the buffer, the caller awaits `recorded` before its next batch. */
  record(line: string): void {
    this.#untilRecorded = this.#due.push(Buffer.from(line, 'utf8'));
    if (!this.#isWaiting) this.#writeOrWait();
  }

  /** Resolves once all records have left this process. If it rejects, they still go out when the reader returns. */
  async recorded(): Promise<void> {
    const until = performance.now() + RECORD_MS;
    while (this.#untilRecorded > 0 || !this.#areRecordsOut()) {
      if (performance.now() > until)
        throw new Error(
          'standard error takes no more lines: its reader is stalled or gone, or its disk is full or hangs',
        );
      await delay(2);
      this.#writeKept();
    }
  }

  /** Last attempt before the process ends: gives a slow reader up to a second to take everything. */
  end(): void {
    const until = performance.now() + END_MS;
    const pause = new Int32Array(new SharedArrayBuffer(4));
    const waitFor = (isDone: () => boolean): void => {
      while (!isDone() && performance.now() < until) Atomics.wait(pause, 0, 0, 2);
    };
    waitFor(() => this.#writeKept());
    waitFor(this.#output.mark());
  }

  readonly #writeOrWait = (): void => {
    this.#isWaiting = !this.#writeKept();
    if (this.#isWaiting) setTimeout(this.#writeOrWait, AGAIN_MS).unref();
  };

  /** Returns true when nothing is left. */
  #writeKept(): boolean {
    for (;;) {
      const first = this.#due.shift() ?? this.#gapNotice() ?? this.#takeOldest();
      if (first === undefined) return true;
      const written = this.#output.take(first);
      if (written < first.length) {
        this.#due.unshift(first.subarray(written));
        return false;
      }
      if (this.#untilRecorded > 0 && --this.#untilRecorded === 0) this.#areRecordsOut = this.#output.mark();
    }
  }

  #gapNotice(): Buffer | undefined {
    if (this.#gap === 0) return undefined;
    const line = {
      level: 40,
      time: Date.now(),
      pid: process.pid,
      dropped: this.#gap,
      msg: `${this.#gap} lines of the log were dropped: they could not be written`,
    };
    this.#gap = 0;
    return Buffer.from(`${this.#format(line)}\n`, 'utf8');
  }

  #takeOldest(): Buffer | undefined {
    const line = this.#kept.shift();
    this.#keptBytes -= line?.length ?? 0;
    return line;
  }

  #makeRoom(): void {
    while (this.#keptBytes > MAX_KEPT) {
      this.#takeOldest();
      this.#gap++;
      this.#dropped++;
    }
  }
}
