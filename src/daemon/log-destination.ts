import { constants, fstatSync, openSync, readFileSync, writeSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';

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
  readonly #fd: number;
  readonly #format: Format;
  /** Written first and never dropped: the line that is being written, and records. */
  readonly #due: Buffer[] = [];
  /** How many of those must be written for the last record to be out. */
  #untilRecorded = 0;
  readonly #kept: Buffer[] = [];
  #keptBytes = 0;
  #isWaiting = false;
  /** Lines dropped since the last notice. */
  #gap = 0;
  #dropped = 0;

  /**
   * @param fd a non-blocking descriptor, see `openStandardError`
   * @param format of the notice about dropped lines
   */
  constructor(fd: number, format: Format = JSON.stringify) {
    this.#fd = fd;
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
    while (this.#untilRecorded > 0) {
      if (performance.now() > until)
        throw new Error('standard error takes no more lines: its reader is stalled or gone, or its disk is full');
      await delay(2);
      this.#writeKept();
    }
  }

  /** Last attempt before the process ends: gives a slow reader up to a second to take everything. */
  end(): void {
    const until = performance.now() + END_MS;
    const pause = new Int32Array(new SharedArrayBuffer(4));
    while (!this.#writeKept() && performance.now() < until) Atomics.wait(pause, 0, 0, 5);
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
      const written = writeWhatFits(this.#fd, first);
      if (written < first.length) {
        this.#due.unshift(first.subarray(written));
        return false;
      }
      if (this.#untilRecorded > 0) this.#untilRecorded--;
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

/** Writes as many bytes as possible and returns their number. Errors count as "not now". */
function writeWhatFits(fd: number, bytes: Buffer): number {
  let written = 0;
  try {
    while (written < bytes.length) written += writeSync(fd, bytes, written);
  } catch {
    // EAGAIN, ENOSPC, EPIPE or EIO: tried again later.
  }
  return written;
}

/**
 * Standard error as a non-blocking descriptor. It is opened anew where possible: O_NONBLOCK on the shared one would
 * also affect all other processes that write to the same pipe or terminal.
 */
export function openStandardError(): number {
  // No service runs on Windows, and the last line of a command may wait for its reader.
  if (process.platform === 'win32' || fstatSync(2).isFile()) return 2;
  try {
    return openSync(
      isOwnTerminal() ? '/dev/tty' : '/proc/self/fd/2',
      constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY,
    );
  } catch {
    // A socket, or another user's pipe. Node makes it non-blocking when it creates the stream; its own writes there may
    // fail.
    process.stderr.on('error', () => undefined);
    // Node leaves a terminal blocking, where Ctrl-S would stop the service.
    if (process.stderr.isTTY)
      (process.stderr as unknown as Record<string, { setBlocking(on: boolean): void }>)['_handle']?.setBlocking(false);
    return 2;
  }
}

/** True if standard error is the controlling terminal, which /dev/tty opens even if another user owns the device. */
function isOwnTerminal(): boolean {
  const { rdev } = fstatSync(2);
  return rdev !== 0 && readFileSync('/proc/self/stat', 'utf8').split(') ').at(-1)?.split(' ')[4] === String(rdev);
}
