import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

/** The Docker Engine that the user's `docker` command reaches. */
export interface Engine {
  /** Path of its unix socket. */
  readonly socket: string;
  /** Options of `docker` that select it and the user's logins, whatever the environment is. */
  readonly options: readonly string[];
}

export interface DockerCall {
  readonly env?: NodeJS.ProcessEnv;
  /** Gets each line of both streams as it comes. Without it, standard output is the result. */
  readonly onLine?: (line: string) => void;
  readonly signal?: AbortSignal;
}

/** Milliseconds. An engine that is still starting accepts connections and does not answer. */
const RESPONSE_MS = 30_000;
/** Milliseconds between SIGTERM and SIGKILL. */
const STOP_MS = 5_000;

/** @throws Error that says what to install or start */
export async function findEngine(): Promise<Engine> {
  const ask = (need: string, ...args: string[]): Promise<string> =>
    docker(args, { signal: AbortSignal.timeout(RESPONSE_MS) }).catch((cause: unknown) => {
      throw new Error(`--up needs ${need}`, { cause });
    });
  await ask('Docker with its Compose plugin', 'compose', 'version');
  const host = await ask('a Docker context', 'context', 'inspect', '--format', '{{.Endpoints.docker.Host}}');
  if (!host.startsWith('unix://'))
    throw new Error("--up needs a Docker Engine on this machine, since containers mount the agent's socket");
  await ask('a running Docker Engine', 'version', '--format', '{{.Server.Version}}');
  const config = process.env['DOCKER_CONFIG'] || join(homedir(), '.docker');
  return { socket: host.slice('unix://'.length), options: ['--host', host, '--config', config] };
}

/** Once this process has died, however it does, runs `docker` and removes a folder. @returns a function that cancels this */
export function dockerAfterDeath(args: readonly string[], folder: string): () => void {
  const waiting = spawn('sh', ['-c', 'read -r _; docker "$@"; rm -rf -- "$0"', folder, ...args], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  waiting.on('error', () => undefined).unref();
  return () => void waiting.kill();
}

/**
 * Runs `docker` until it has ended, also after `signal`. Signals of the terminal do not reach it, so that a second Ctrl-C
 * leaves no containers behind.
 * @throws Error with the last line of its standard error
 */
export async function docker(args: readonly string[], { env, onLine, signal }: DockerCall = {}): Promise<string> {
  signal?.throwIfAborted();
  const child = spawn('docker', args, { env, stdio: ['ignore', 'pipe', 'pipe'], detached: true });
  const interrupt = (): void => stopGroup(child);
  signal?.addEventListener('abort', interrupt);
  const output: string[] = [];
  let lastError = '';
  createInterface(child.stdout).on('line', onLine ?? ((line) => output.push(line)));
  createInterface(child.stderr).on('line', (line) => {
    lastError = line.trim() || lastError;
    onLine?.(line);
  });
  const [status] = await once(child, 'close').finally(() => signal?.removeEventListener('abort', interrupt));
  signal?.throwIfAborted();
  if (status !== 0) throw new Error(lastError || `docker ended with status ${String(status)}`);
  return output.join('\n');
}

/**
 * Ends a `docker` command together with its plugin, such as Compose. SIGTERM is not enough: `docker` ignores it while it
 * runs a plugin, so a plugin that starts a moment later never gets it.
 */
function stopGroup(child: ChildProcess): void {
  const send = (signal: NodeJS.Signals): void => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, signal);
    } catch {
      // The last process of the group has just ended.
    }
  };
  send('SIGTERM');
  const timer = setTimeout(() => send('SIGKILL'), STOP_MS);
  child.once('close', () => clearTimeout(timer));
}
