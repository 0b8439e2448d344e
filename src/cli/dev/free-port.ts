import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { shellWord } from '../shell-word.ts';

/** By default, the kernel gives none of these ports to an outgoing connection or to a listener on port 0. */
const SPARE = { from: 14_000, to: 32_000, tries: 200 };
const claimed = new Set<string>();

/**
 * Returns `wanted` if it is free; 0 gives a spare port.
 * @throws Error naming a port in use
 */
export async function freePort(wanted: number): Promise<number> {
  if (wanted === 0) return sparePort();
  const server = createServer();
  server.listen(wanted, '127.0.0.1');
  await once(server, 'listening').catch((cause: unknown) => {
    const isTaken = (cause as NodeJS.ErrnoException).code === 'EADDRINUSE';
    if (!isTaken) throw new Error(`port ${wanted} cannot be opened`, { cause });
    throw new Error(
      `port ${wanted} is in use. If another development system has it, stop that with Ctrl-C. Or ${onFreePorts()}`,
    );
  });
  server.close();
  await once(server, 'close');
  return wanted;
}

/** Returns a port that stays free until a service listens on it, and between two starts of that service. */
export async function sparePort(): Promise<number> {
  for (let tried = 1; tried <= SPARE.tries; tried++) {
    const port = randomInt(SPARE.from, SPARE.to);
    if (await claimPort(port)) return port;
  }
  throw new Error(`no port from ${SPARE.from} to ${SPARE.to} could be opened on 127.0.0.1`);
}

/** Takes a free port until this process ends, or returns false. */
export async function claimPort(port: number): Promise<boolean> {
  return (await claim(`port-${port}`)) && (await freePort(port).catch(() => null)) !== null;
}

/** Takes a name until this process ends, or returns false. On Linux, an abstract socket keeps other processes from it too. */
export async function claim(name: string): Promise<boolean> {
  if (claimed.has(name)) return false;
  claimed.add(name);
  if (process.platform !== 'linux') return true;
  const lock = createServer((socket) => socket.destroy()).unref();
  return once(lock.listen(`\0dstack-dev-${name}`), 'listening').then(
    () => true,
    ({ code }: NodeJS.ErrnoException) => code !== 'EADDRINUSE',
  );
}

function onFreePorts(): string {
  const free = '--kms-port 0 --agent-port 0';
  const [, script = '', , ...options] = process.argv;
  // The user's own command may hold secrets.
  if (options.includes('--')) return `take free ports with ${free}`;
  // A clone has no `dstack` command yet.
  const command = script.endsWith('/scripts/start.mjs') ? 'npm start --' : 'dstack dev';
  const isPort = (word: string, at: number): boolean =>
    /^--(kms|agent)-port/.test(word) || /^--(kms|agent)-port$/.test(options[at - 1] ?? '');
  const kept = options.filter((word, at) => !isPort(word, at)).map(shellWord);
  return `take free ports: \`${[command, ...kept, free].join(' ')}\``;
}
