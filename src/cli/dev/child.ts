import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { STARTED_BY_DEV } from '../../lib/crypto/secp256k1-choice.ts';
import { programPath } from '../../lib/files/program-path.ts';
import { quickLaunch } from './quick-loading.ts';

export const DSTACK = programPath(import.meta.url, '../../bin/dstack.js');

/**
 * Ends a child when its standard input closes: the kernel does that however this process ends, also by SIGKILL.
 * `process.exit` would keep the child's sockets open for as long as Node writes its compile cache.
 */
const END_WITH_PARENT =
  "const end = () => process.kill(process.pid, 'SIGKILL'); process.stdin.on('end', end).on('error', end).resume().unref()";
const PRELUDE = `data:text/javascript,globalThis.${STARTED_BY_DEV} = true; ${END_WITH_PARENT}`;

const STOP_MS = 5_000;

/** A process of the development system. */
export interface DstackProcess {
  readonly name: string;
  readonly pid: number;
  /** Rejects when the process ends without `stop`. */
  readonly failed: Promise<never>;
  /** SIGTERM, then SIGKILL after `graceMs`. */
  stop(graceMs?: number): Promise<void>;
}

const alive = new Set<DstackProcess>();

/** Ends what an interrupted start has left, so that the next one finds its ports and its folder free. */
export async function endChildren(): Promise<void> {
  // The interrupted start is still running, and may spawn another child.
  while (alive.size > 0) await Promise.all([...alive].map((child) => child.stop(0).finally(() => alive.delete(child))));
}

/**
 * Starts `dstack <args>`. Its standard error goes to ours, or to the descriptor given. Signals of the terminal do
 * not reach it; it ends with this process at the latest.
 * @param cwd a service also reads the configuration files of its working directory
 * @param quickStart saves time in ways that a service in production does not
 * @param turn with `quickStart`, an agent only loads its code until this resolves
 */
export function startDstack(
  name: string,
  args: readonly string[],
  log: number | 'inherit' = 'inherit',
  cwd = process.cwd(),
  quickStart = false,
  turn: Promise<unknown> = Promise.resolve(),
): DstackProcess {
  const { code, env } = quickStart ? quickLaunch() : { code: '', env: process.env };
  const child = spawn(process.execPath, ['--import', `${PRELUDE}; ${encodeURIComponent(code)}`, DSTACK, ...args], {
    stdio: ['pipe', 'ignore', log],
    cwd,
    env,
    detached: true,
  });
  // `failed` reports a child that has ended meanwhile.
  if (quickStart) void turn.then(() => child.stdin?.on('error', () => undefined).write('\n'));
  const supervised = supervise(name, child);
  alive.add(supervised);
  child.once('close', () => alive.delete(supervised));
  return supervised;
}

export function supervise(name: string, child: ChildProcess): DstackProcess {
  let stopping = false;
  const failed = new Promise<never>((_resolve, reject) => {
    child.once('error', reject);
    child.once('exit', (code, signal) => {
      if (!stopping) reject(new Error(`${name} ended with ${signal ?? `status ${code}`}`));
    });
  });
  // The rejection is handled by whoever awaits `failed`; without this line an early end would be an unhandled
  // rejection.
  failed.catch(() => undefined);
  return {
    name,
    pid: child.pid ?? -1,
    failed,
    async stop(graceMs = STOP_MS) {
      stopping = true;
      await stopChild(child, graceMs);
    },
  };
}

export async function stopChild(child: ChildProcess, graceMs: number): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = once(child, 'exit');
  child.kill('SIGTERM');
  const timer = setTimeout(() => child.kill('SIGKILL'), graceMs);
  await exited;
  clearTimeout(timer);
}
