import { realpathSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { CommandError } from '../../lib/errors/command-error.js';

const WAIT_MS = 10_000;

/** Holds `<path>.lock` during `edit`, as git does, so that a concurrent edit cannot undo a revocation. */
export async function withEditLock<T>(path: string, edit: () => Promise<T>): Promise<T> {
  const lock = `${realpathSync(path)}.lock`;
  const deadline = performance.now() + WAIT_MS;
  while (!create(lock)) {
    if (performance.now() > deadline)
      throw new CommandError('UNAVAILABLE', `another command is editing ${path}; if none is running, remove ${lock}`);
    await delay(25);
  }
  try {
    return await edit();
  } finally {
    rmSync(lock, { force: true });
  }
}

function create(lock: string): boolean {
  try {
    writeFileSync(lock, '', { flag: 'wx' });
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw error;
  }
}
