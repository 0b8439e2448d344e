import { once } from 'node:events';
import { createServer } from 'node:net';
import { shellWord } from '../shell-word.js';

/**
 * Returns `wanted` if it is free; 0 gives any free port.
 * @throws Error naming a port in use
 */
export async function freePort(wanted: number): Promise<number> {
  const server = createServer();
  server.listen(wanted, '127.0.0.1');
  await once(server, 'listening').catch((cause: unknown) => {
    const isTaken = (cause as NodeJS.ErrnoException).code === 'EADDRINUSE';
    if (!isTaken) throw new Error(`port ${wanted} cannot be opened`, { cause });
    throw new Error(
      `port ${wanted} is in use. If another development system has it, stop that with Ctrl-C. Or ${onFreePorts()}`,
    );
  });
  const address = server.address();
  server.close();
  await once(server, 'close');
  return typeof address === 'object' && address !== null ? address.port : wanted;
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
