// Reads the log of a service from a named pipe, and can fail.
import { execFileSync } from 'node:child_process';
import { closeSync, constants, openSync, readSync, writeSync } from 'node:fs';
import type { Fault } from './fault.ts';
import type { Site } from './site.ts';
import { pause } from './waiting.ts';

const PAGE = 4096;
const TICK_MS = 100;

export class LogReader {
  /** Descriptor for the service's standard error. */
  readonly writer: number;
  text = '';
  readonly #path: string;
  #reader: number | null;
  #state: Fault | 'well' = 'well';

  constructor(site: Site) {
    this.#path = site.path('log');
    execFileSync('mkfifo', [this.#path]);
    this.#reader = this.#open(constants.O_RDONLY);
    this.writer = openSync(this.#path, constants.O_WRONLY);
    const timer = setInterval(() => this.#tick(), TICK_MS);
    site.cleanups.push(() => {
      clearInterval(timer);
      closeSync(this.writer);
      return this.become('refusing');
    });
  }

  /** `refusing` closes the pipe. `silent` and `slow` leave it full. `moved` is another reader after a second. */
  async become(state: Fault | 'well'): Promise<void> {
    this.#state = state;
    if (state === 'silent') this.#fill();
    if (state === 'refusing' || state === 'moved') {
      if (this.#reader !== null) closeSync(this.#reader);
      this.#reader = null;
    }
    if (state === 'moved') await pause(1);
    if (state !== 'refusing') this.#reader ??= this.#open(constants.O_RDONLY);
  }

  #tick(): void {
    const reader = this.#reader;
    if (reader === null || this.#state === 'silent') return;
    if (this.#state === 'slow') this.#fill();
    const data = Buffer.alloc(this.#state === 'slow' ? PAGE : 16 * PAGE);
    this.text += data
      .toString(
        'utf8',
        0,
        unlessBlocked(() => readSync(reader, data)),
      )
      .replaceAll('\0', '');
  }

  /** With zeros, which `text` leaves out. */
  #fill(): void {
    const filler = this.#open(constants.O_WRONLY);
    for (const size of [PAGE, 1]) while (unlessBlocked(() => writeSync(filler, Buffer.alloc(size))) > 0);
    closeSync(filler);
  }

  #open(mode: number): number {
    return openSync(this.#path, mode | constants.O_NONBLOCK);
  }
}

function unlessBlocked(transfer: () => number): number {
  try {
    return transfer();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EAGAIN') return 0;
    throw error;
  }
}
