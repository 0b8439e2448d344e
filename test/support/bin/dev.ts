import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished } from 'vitest';
import { DSTACK } from './command.ts';

export interface DevSystem {
  readonly process: ChildProcess;
  /** The lines that `dstack dev` has printed so far. */
  readonly lines: readonly string[];
  /** Exit status and signal. */
  readonly ended: Promise<unknown[]>;
}

/** Starts `dstack dev` on free ports, with its usual folder below `home`. `until` waits for a line of its output. */
export function spawnDev(
  home: string,
  options: readonly string[],
  entry = DSTACK,
): DevSystem & { until(line: string): Promise<void> } {
  const child = spawn(process.execPath, [entry, 'dev', '--kms-port', '0', '--agent-port', '0', ...options], {
    env: { ...process.env, HOME: home },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  const lines: string[] = [];
  let isClosed = false;
  child.once('close', () => (isClosed = true));
  for (const input of [child.stdout, child.stderr]) createInterface({ input }).on('line', (line) => lines.push(line));
  const until = async (line: string): Promise<void> => {
    while (!lines.includes(line)) {
      if (isClosed) throw new Error(`the system did not get ${line}: ${lines.join('\n')}`);
      await delay(20);
    }
  };
  return { process: child, lines, ended: once(child, 'exit'), until };
}

/** The same without options, once it is ready. */
export async function startDev(home: string, entry = DSTACK): Promise<DevSystem> {
  const system = spawnDev(home, [], entry);
  await system.until('ready');
  return system;
}

export function homeFolder(): string {
  const home = mkdtempSync(join(tmpdir(), 'dev-'));
  onTestFinished(() => rmSync(home, { recursive: true, maxRetries: 5 }));
  return home;
}

export const commandsOf = (lines: readonly string[]): readonly string[] =>
  lines.filter((line) => line.startsWith('  ')).map((line) => line.trim());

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
