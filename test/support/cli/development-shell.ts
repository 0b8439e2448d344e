// A running `dstack dev` with one application, and commands typed in its shell.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { expect, vi } from 'vitest';
import { cleanups } from '../cleanups.ts';
import { root } from '../packed-package.ts';

const DSTACK = join(root, 'bin/dstack.mjs');

/** @param cwd has a `compose.yaml` whose first service is `web` */
export async function developmentShell(cwd: string) {
  const system = join(cwd, 'system');
  const env = {
    ...process.env,
    DSTACK_DEV_DIR: system,
    DSTACK_SIMULATOR_ENDPOINT: join(system, 'apps/web/dstack.sock'),
  };
  const words = `dev --dir system --kms-port 0 --agent-port 0 --compose compose.yaml`.split(' ');
  const dev = spawn(process.execPath, [DSTACK, ...words], { cwd, env });
  const ended = once(dev, 'exit');
  cleanups.push(async () => void (dev.kill(), await ended));
  let output = '';
  for (const stream of [dev.stdout, dev.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
  await vi.waitFor(() => void expect(output).toContain('\nready\n'), 60_000);
  return (line: string, folder = cwd) =>
    spawnSync(process.execPath, [DSTACK, ...line.split(' ')], { cwd: folder, env, encoding: 'utf8' });
}
