import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { DSTACK as PROGRAM } from './bin/command.ts';

/** This Node and the compiled program. */
export const DSTACK = [process.execPath, PROGRAM];

/** A line of the log, as JSON has it. */
export type LogLine = Readonly<Record<string, unknown>> & { readonly level: number; readonly msg: string };

/** Result of starting a `dstack kms` process: the port it serves, or its exit status and output. */
export interface KmsProcess {
  readonly port: number | null;
  readonly status: number | null;
  readonly log: readonly LogLine[];
  /** Output that is not log lines. */
  readonly text: string;
  kill(signal: NodeJS.Signals): Promise<void>;
}

/** Starts `dstack kms` with `args` in `directory`. */
export async function runKms(
  args: readonly string[],
  directory: string,
  before = ':',
  program: readonly string[] = DSTACK,
): Promise<KmsProcess> {
  const child = spawn('bash', ['-c', `${before}; exec "$@"`, 'bash', ...program, 'kms', ...args], {
    cwd: directory,
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const kill = async (signal: NodeJS.Signals): Promise<void> => {
    if (child.exitCode !== null || child.signalCode !== null) return;
    const exited = once(child, 'exit');
    child.kill(signal);
    await exited;
  };
  const log: LogLine[] = [];
  const text: string[] = [];
  let port: number | null = null;
  const closed = once(child, 'close');
  await new Promise<void>((resolve) => {
    void closed.then(() => resolve());
    createInterface(child.stderr).on('line', (line) => {
      if (!line.startsWith('{')) return void text.push(line);
      const entry = JSON.parse(line) as LogLine & { readonly address?: { readonly port?: number } };
      log.push(entry);
      if (!entry.msg.startsWith('serving ')) return;
      port = entry.address?.port ?? null;
      resolve();
    });
  });
  return { port, status: child.exitCode, log, text: text.join('\n'), kill };
}
