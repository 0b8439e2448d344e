import { constants } from 'node:fs';
import { open, readFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import type { NativeBinding } from '../../native/binding.ts';
import { whyUnopenable } from './disk-probes.ts';

/**
 * Locks a file against every other process, until it is released or this process ends. DEVICE_BUSY when the deadline
 * passes first.
 */
export type LockFile = NativeBinding['lockFile'];

export interface DirectoryLockOptions {
  readonly lockFile: LockFile;
  /**
   * Milliseconds to wait for another process to end: a supervisor may start the next one while the last finishes its
   * calls.
   */
  readonly waitMs: number;
  readonly warn: (text: string) => void;
}

/** Never removed: otherwise two processes could lock two different files of this name. */
export const LOCK_FILE = '.lock';
const POLL_MS = 20;
const STEP_MS = 200;

/** Keeps every held lock referenced: garbage collection would release it while the process runs. */
const held = new Set<object>();

/** Opens a directory's lock file as the addon does, without taking the lock. Returns why that fails, or null. */
export function whyUnlockable(directory: string): Promise<string | null> {
  return whyUnopenable(join(directory, LOCK_FILE), constants.O_RDWR);
}

/** Reserves a directory for one process at a time. */
export class DirectoryLock {
  readonly #directory: string;
  readonly #options: DirectoryLockOptions;
  #attempt: Promise<string | null> | null = null;
  #release: () => void = () => undefined;

  constructor(directory: string, options: DirectoryLockOptions) {
    this.#directory = directory;
    this.#options = options;
  }

  /**
   * Takes the lock, once. Resolves to null when it is held, or to the reason why there can be none: a read-only file
   * system, or no native addon.
   * @throws KeyStoreError STORE_LOCKED when another process keeps it
   */
  hold(): Promise<string | null> {
    this.#attempt ??= this.#take();
    return this.#attempt;
  }

  /** Releases the lock for good. */
  async close(): Promise<void> {
    const attempt = this.#attempt;
    this.#attempt = Promise.reject(new KeyStoreError('STORE_FAILED', `${this.#directory} is not in use any more`));
    this.#attempt.catch(() => undefined);
    await attempt?.catch(() => undefined);
    this.#release();
  }

  async #take(): Promise<string | null> {
    try {
      const lock = await this.#lock(1).catch(async (error: unknown) => {
        if (!isBusy(error)) throw error;
        this.#options.warn(
          `${this.#directory} is in use by ${await this.#holder()}; waiting ${this.#options.waitMs / 1000} s for its end`,
        );
        return this.#awaitLock();
      });
      held.add(lock);
      this.#release = () => {
        held.delete(lock);
        lock.release();
      };
      await this.#sign();
      return null;
    } catch (error) {
      if (isBusy(error))
        throw new KeyStoreError(
          'STORE_LOCKED',
          `${this.#directory} is in use by ${await this.#holder()}: end it first, or give each its own directory`,
        );
      const reason = error instanceof Error ? error.message : String(error);
      this.#options.warn(`${this.#directory} cannot be locked, so its keys are read and none are made: ${reason}`);
      return reason;
    }
  }

  /** Waits in short steps: a process cannot exit while the addon waits on one of its threads. */
  async #awaitLock(): Promise<{ release(): void }> {
    for (let leftMs = this.#options.waitMs; ; leftMs -= STEP_MS) {
      try {
        return await this.#lock(Math.min(leftMs, STEP_MS));
      } catch (error) {
        if (!isBusy(error) || leftMs <= STEP_MS) throw error;
      }
    }
  }

  #lock(deadlineMs: number): Promise<{ release(): void }> {
    return this.#options.lockFile({ path: join(this.#directory, LOCK_FILE), pollIntervalMs: POLL_MS, deadlineMs });
  }

  /** Writes the holder's name into the file, for error messages only: the lock itself is the kernel's. */
  async #sign(): Promise<void> {
    const file = await open(
      join(this.#directory, LOCK_FILE),
      constants.O_WRONLY | constants.O_TRUNC | constants.O_NOFOLLOW,
    ).catch(() => null);
    await file?.writeFile(`${process.pid} ${hostname()}\n`).catch(() => undefined);
    await file?.close();
  }

  async #holder(): Promise<string> {
    const text = await readFile(join(this.#directory, LOCK_FILE), 'latin1').catch(() => '');
    const [, pid, host] = /^(\d{1,10}) ([\w.-]{1,255})\n$/.exec(text) ?? [];
    return pid === undefined ? 'another process' : `process ${pid} on ${host}`;
  }
}

function isBusy(error: unknown): boolean {
  return error instanceof EvidenceSourceError && error.code === 'DEVICE_BUSY';
}

/** @param unlocked the result of `hold`. @throws KeyStoreError STORE_FAILED, which begins with `refusal` */
export function assertLocked(unlocked: string | null, refusal: string): void {
  if (unlocked !== null) throw new KeyStoreError('STORE_FAILED', `${refusal}, which cannot be locked: ${unlocked}`);
}
