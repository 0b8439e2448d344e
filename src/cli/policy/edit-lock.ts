import { hash, randomBytes, randomInt } from 'node:crypto';
import { existsSync, readdirSync, readlinkSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { CommandError } from '../../lib/errors/command-error.ts';

const WAIT_MS = 10_000;
const PID_NAMESPACE = '/proc/self/ns/pid';

/**
 * Holds `<path>.lock` during `edit`, so that a concurrent edit cannot undo a revocation. Each command first writes a
 * claim with its process id beside the lock, and goes on only if no other claim is alive. So one command at a time can
 * clear what a killed one left.
 */
export async function withEditLock<T>(path: string, edit: () => Promise<T>): Promise<T> {
  const lock = `${realpathSync(path)}.lock`;
  const machine = hash('sha256', hostname() + (existsSync(PID_NAMESPACE) ? readlinkSync(PID_NAMESPACE) : ''));
  const local = `${lock}-${machine.slice(0, 8)}-`;
  const claim = `${local}${process.pid}-${randomBytes(4).toString('hex')}`;
  const deadline = performance.now() + WAIT_MS;
  for (;;) {
    writeFileSync(claim, '', { flag: 'wx' });
    try {
      const others = claimsOf(lock).filter((each) => each !== claim);
      // The process id of another machine or container says nothing here.
      const alive = others.filter((each) => !each.startsWith(local) || isAlive(parseInt(each.slice(local.length), 10)));
      if (alive.length === 0 && others.length > 0) for (const left of [lock, ...others]) remove(left);
      if (alive.length === 0 && create(lock)) {
        try {
          return await edit();
        } finally {
          remove(lock);
        }
      }
      if (performance.now() > deadline)
        throw new CommandError(
          'UNAVAILABLE',
          `another command is editing ${path}; if none is running, remove ${[lock, ...alive].join(' and ')}`,
        );
    } finally {
      remove(claim);
    }
    await delay(randomInt(10, 50));
  }
}

const remove = (path: string): void => rmSync(path, { force: true });

function claimsOf(lock: string): string[] {
  return readdirSync(dirname(lock))
    .map((name) => join(dirname(lock), name))
    .filter((each) => each.startsWith(lock) && /^-\w{8}-\d+-\w{8}$/.test(each.slice(lock.length)));
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'ESRCH';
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
