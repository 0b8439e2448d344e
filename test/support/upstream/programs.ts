// Upstream's programs, which scripts/test-upstream.ts has checked, and how a test keeps one running.
import { spawn, type SpawnOptions } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { cleanups } from '../cleanups.ts';
import { compileLibrary } from '../native/with-shim.ts';

const START_MS = 60_000;

export function programsDirectory(): string {
  const directory = process.env['UPSTREAM_PROGRAMS'];
  if (directory === undefined) throw new Error('run this with `npm test -- upstream --peer <directory>`');
  return directory;
}

export const program = (name: string): string => join(programsDirectory(), name);

let shim: string | undefined;

/** Upstream's VMM listens only on vsock, which no namespace confines. This library gives it a unix socket in its place. */
export function vsockShim(): string {
  if (shim === undefined) compileLibrary('vsock-shim', (shim = join(mkdtempSync(join(tmpdir(), 'shim-')), 'shim.so')));
  return shim;
}

/** It is deleted after the test. */
export function newDirectory(prefix: string): string {
  const directory = mkdtempSync(join(tmpdir(), `${prefix}-`));
  cleanups.push(() => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
  return directory;
}

export function writeFiles(directory: string, files: Readonly<Record<string, string | Uint8Array>>): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), content);
  }
}

/** Upstream's programs do not say which port they got for 0. */
export async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}

export interface Process {
  /** Both streams so far. */
  output(): string;
  /** Resolves with the exit status. */
  readonly ended: Promise<number | null>;
  /** Repeats the attempt until it succeeds. Rejects with the output if the process ends first. */
  until<T>(attempt: () => Promise<T> | T): Promise<T>;
  /** Kills its process group. Also called after the test. */
  kill(): Promise<void>;
}

export function start([file = '', ...args]: readonly string[], options: SpawnOptions = {}): Process {
  const child = spawn(file, args, { ...options, detached: true, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text: Buffer) => (output += text.toString()));
  const ended = once(child, 'close').then(([status]) => status as number | null);
  const isRunning = (): boolean => child.exitCode === null && child.signalCode === null;
  const kill = async (): Promise<void> => {
    if (!isRunning() || child.pid === undefined) return;
    process.kill(-child.pid, 'SIGKILL');
    await once(child, 'exit');
  };
  cleanups.push(kill);
  async function until<T>(attempt: () => Promise<T> | T): Promise<T> {
    for (const deadline = Date.now() + START_MS; ; await delay(100)) {
      try {
        return await attempt();
      } catch (cause) {
        if (!isRunning() || Date.now() > deadline) throw new Error(`${file} ${args.join(' ')}\n${output}`, { cause });
      }
    }
  }
  return { output: () => output, ended, until, kill };
}
