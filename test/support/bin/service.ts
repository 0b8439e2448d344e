import { type ChildProcess, spawn, type StdioOptions } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { onTestFinished } from 'vitest';
import { DSTACK } from './command.ts';

export type LogLine = Readonly<Record<string, unknown>>;

/** A `dstack` process. */
export interface RunningService {
  readonly child: ChildProcess;
  readonly pid: number;
  /** Exit status, or the signal that ended it. */
  readonly ended: Promise<number | NodeJS.Signals>;
  /** Waits for a log line, past or future, whose message contains `text`. */
  logged(text: string): Promise<LogLine>;
  /** The whole log so far. */
  readonly log: () => string;
}

export interface ServiceOptions {
  /** Descriptor for its standard error, instead of the log that the test can wait for. */
  readonly stderr?: number;
  /** Entry of another build than this folder's. */
  readonly entry?: string;
  /** Options of Node. */
  readonly node?: readonly string[];
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Shell commands to run in the same process first, e.g. to set limits. */
  readonly shell?: string;
  /** Descriptors that it gets from 3 on. */
  readonly passed?: readonly number[];
}

/** Starts `dstack <args>` and ends it after the test. */
export function startService(
  args: readonly string[],
  { stderr, entry = DSTACK, node = [], cwd, env = {}, shell, passed = [] }: ServiceOptions = {},
): RunningService {
  const stdio: StdioOptions = ['ignore', 'ignore', stderr ?? 'pipe', ...passed];
  const command = [process.execPath, ...node, entry, ...args];
  const [file = '', ...rest] =
    shell === undefined ? command : ['/bin/sh', '-c', `${shell}; exec "$@"`, 'sh', ...command];
  const child = spawn(file, rest, { stdio, ...(cwd === undefined ? {} : { cwd }), env: { ...process.env, ...env } });
  const ended = once(child, 'exit').then(([status, signal]) => (status ?? signal) as number | NodeJS.Signals);
  let text = '';
  child.stderr?.setEncoding('utf8').on('data', (more: string) => {
    text += more;
  });
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await ended;
  });
  const line = (wanted: string): LogLine | undefined =>
    text
      .split('\n')
      .slice(0, -1)
      .filter((one) => one.startsWith('{'))
      .map((one) => JSON.parse(one) as LogLine)
      .find(({ msg }) => String(msg).includes(wanted));
  return {
    child,
    pid: child.pid ?? -1,
    ended,
    log: () => text,
    async logged(wanted) {
      for (;;) {
        const found = line(wanted);
        if (found !== undefined) return found;
        if (child.exitCode !== null || child.signalCode !== null)
          throw new Error(`ended without "${wanted}" in its log: ${text}`);
        await delay(20);
      }
    },
  };
}
