import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { expect, onTestFinished } from 'vitest';

export const DSTACK = fileURLToPath(new URL('../../../dist/src/bin/dstack.js', import.meta.url));

export interface DevSystem {
  readonly process: ChildProcess;
  /** What it printed, up to `ready`. */
  readonly lines: readonly string[];
  /** Exit status and signal. */
  readonly ended: Promise<unknown[]>;
}

/** Starts `dstack dev` on free ports, with its usual folder below `home`, and waits until it is ready. */
export async function startDev(home: string, entry = DSTACK): Promise<DevSystem> {
  const child = spawn(process.execPath, [entry, 'dev', '--kms-port', '0', '--agent-port', '0'], {
    env: { ...process.env, HOME: home },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  const ended = once(child, 'exit');
  const lines: string[] = [];
  child.stderr.setEncoding('utf8').on('data', (text: string) => lines.push(...text.trimEnd().split('\n')));
  for await (const line of createInterface({ input: child.stdout })) {
    lines.push(line);
    if (line === 'ready') return { process: child, lines, ended };
  }
  throw new Error(`the system did not get ready: ${lines.join('\n')}`);
}

const END = '-- end of a command --';

/** Runs commands in one shell, as somebody does who pastes them in an empty folder. Returns what each printed. */
export function paste(home: string, commands: readonly string[]): readonly string[] {
  const cwd = join(home, 'empty');
  mkdirSync(cwd, { recursive: true });
  const script = commands.map((command) => `${command}\necho '${END}'`).join('\n');
  const shell = spawnSync('sh', ['-ec', script], { cwd, env: { ...process.env, HOME: home }, encoding: 'latin1' });
  expect(shell.status, shell.stderr).toBe(0);
  return shell.stdout.split(`${END}\n`).slice(0, -1);
}
