import { closeSync, openSync, readSync, writeSync } from 'node:fs';
import { ERRNO, refuse } from './nodes.ts';

// Does the work of copy_from_user and copy_to_user in a driver. /proc/<pid>/mem needs the same permission as
// process_vm_readv(2): that of a debugger, which a user has for its own processes unless Yama
// (kernel.yama.ptrace_scope) forbids it.

/** @throws Errno EFAULT when the caller has no memory at `address` */
export function readCallerMemory(pid: number, address: bigint, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  const done = withMemory(pid, 'r', (fd) => readSync(fd, bytes, 0, length, address));
  return done === length ? bytes : refuse(ERRNO.EFAULT);
}

/** @throws Errno EFAULT when the caller has no memory at `address` */
export function writeCallerMemory(pid: number, address: bigint, bytes: Uint8Array): void {
  const done = withMemory(pid, 'r+', (fd) => writeSync(fd, bytes, 0, bytes.length, Number(address)));
  if (done !== bytes.length) refuse(ERRNO.EFAULT);
}

function withMemory(pid: number, flags: 'r' | 'r+', work: (fd: number) => number): number {
  const fd = openSync(`/proc/${pid}/mem`, flags);
  try {
    return work(fd);
  } catch {
    return refuse(ERRNO.EFAULT);
  } finally {
    closeSync(fd);
  }
}
