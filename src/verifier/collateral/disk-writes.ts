import { BoundedMap } from '../../lib/async/bounded-map.ts';

/** Milliseconds between attempts while a write fails. */
const RETRY_MS = 30_000;
/** Failed writes that are remembered: as many as there are files of PCK chains. */
const FAILED = { capacity: 4096, maxKeyLength: 64 };

type Write = () => Promise<void>;

/**
 * Writes the files of a cache, one after another. A write that fails is repeated until it succeeds: a full disk may have
 * room again before the restart for which the file is kept.
 */
export class DiskWrites {
  readonly #failed = new BoundedMap<Write>(FAILED);
  #done: Promise<void> = Promise.resolve();
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  /**
   * Never rejects.
   * @param file names what is written; an earlier write of it is no longer repeated
   * @param warn called when the first attempt fails
   */
  add(file: string, write: Write, warn: (error: unknown) => void): Promise<void> {
    return this.#inTurn(async () => {
      this.#failed.delete(file);
      try {
        await write();
      } catch (error) {
        this.#failed.set(file, write);
        warn(error);
      }
    });
  }

  /** Resolves after a last attempt at every write. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.#repeat();
  }

  #repeat(): Promise<void> {
    return this.#inTurn(async () => {
      for (const [file, write] of this.#failed.entries())
        await write().then(
          () => this.#failed.delete(file),
          () => undefined,
        );
    });
  }

  #inTurn(step: () => Promise<void>): Promise<void> {
    this.#done = this.#done.then(step).then(() => this.#setTimer());
    return this.#done;
  }

  #setTimer(): void {
    if (this.#failed.size > 0 && !this.#isClosed) {
      this.#timer ??= setInterval(() => void this.#repeat(), RETRY_MS).unref();
    } else {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
  }
}
