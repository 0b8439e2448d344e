import { execFileSync, fork } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Condition, Door, ListenerKind } from './kinds.ts';

/** A service running in its own process. */
export interface Subject {
  readonly door: Door;
  /** Reason of an unexpected end, with the last output; null while the process runs. */
  readonly end: () => string | null;
  readonly ended: Promise<void>;
  condition(): Promise<Condition>;
  stop(): Promise<void>;
}

const MAX_TEXT = 16_384;
/** Milliseconds a service has to start listening, or to report its condition, on a busy machine. */
const START_MS = 300_000;

const SERVICES = new URL('./subject.js', import.meta.url);

/** Starts a service with a listener of `kind`, or `module` in its place. It ends with this process. */
export async function startSubject(kind: ListenerKind, module: URL = SERVICES): Promise<Subject> {
  const folder = mkdtempSync(join(tmpdir(), 'dstack-wire-'));
  const env = kind === 'vsock' ? { SHIM_LISTEN: folder, LD_PRELOAD: vsockShim() } : {};
  const child = fork(module, [kind, folder], {
    env: { ...process.env, ...env },
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
  });
  let text = '';
  child.stderr?.setEncoding('utf8').on('data', (more: string) => (text = (text + more).slice(-MAX_TEXT)));
  const ended = new Promise<void>((resolve) => void child.once('close', () => resolve()));
  void ended.then(() => rmSync(folder, { recursive: true, force: true }));
  const end = (): string | null =>
    child.exitCode === null && child.signalCode === null
      ? null
      : `ended with ${child.signalCode ?? `status ${child.exitCode}`}: ${text}`;
  const hear = async <T>(): Promise<T> => {
    const message = new Promise<T>((resolve) => void child.once('message', (heard) => resolve(heard as T)));
    const heard = await Promise.race([message, ended, delay(START_MS, undefined, { ref: false })]);
    if (heard === undefined) throw new Error(`the service under test ${end() ?? 'does not answer'}`);
    return heard;
  };
  return {
    door: await hear<Door>(),
    end,
    ended,
    condition: () => {
      const answer = hear<Condition>();
      // A process that has just ended is detected through its end.
      child.send('condition', () => undefined);
      return answer;
    },
    stop: async () => {
      child.kill('SIGKILL');
      await ended;
    },
  };
}

/** The kernel may have no vsock loopback, so the test library of the addon replaces vsock by unix sockets. */
function vsockShim(): string {
  const source = fileURLToPath(new URL('../../../test/support/native/vsock-shim.cc', import.meta.url));
  const library = fileURLToPath(new URL('../../../build/fuzz/vsock-shim.so', import.meta.url));
  if (!existsSync(library) || statSync(library).mtimeMs < statSync(source).mtimeMs) {
    mkdirSync(dirname(library), { recursive: true });
    execFileSync(
      process.env['CXX'] ?? 'c++',
      ['-std=c++23', '-O1', '-fPIC', '-shared', source, '-o', library, '-ldl'],
      { stdio: ['ignore', 'inherit', 'inherit'] },
    );
  }
  return library;
}

/**
 * The condition of the service after it had time to close unused connections: as soon as it has, at the latest after
 * `settleMs`.
 */
export async function settled(subject: Subject, sockets: number, settleMs: number): Promise<Condition> {
  const until = Date.now() + settleMs;
  for (;;) {
    const condition = await subject.condition();
    if (condition.sockets <= sockets || Date.now() > until) return condition;
    await delay(200);
  }
}
