// A guest agent on recorded evidence, for the benchmarks that start one themselves.
import type { ChildProcess } from 'node:child_process';
import { existsSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

const ROOT = new URL('../../', import.meta.url);
export const FIXTURE = fileURLToPath(new URL('fixtures/simulator', ROOT));
/** Milliseconds after the start until the memory of an idle agent is read. */
export const IDLE_MS = 2_000;

/** Resolves when a starting agent has given a key. */
export async function firstAnswer(agent: ChildProcess, socketPath: string): Promise<void> {
  while (!existsSync(socketPath) || !(await answers(socketPath))) {
    if (agent.exitCode !== null) throw new Error('the guest agent did not start');
    await delay(5);
  }
}

function answers(socketPath: string): Promise<boolean> {
  return new Promise((resolve) => {
    request({ socketPath, path: '/GetKey?path=a' }, (response) => {
      response.resume();
      resolve(response.statusCode === 200);
    })
      .on('error', () => resolve(false))
      .end();
  });
}

/** Configuration of an agent on recorded evidence, with its sockets in `directory`. */
export function recordedConfig(directory: string): Record<string, unknown> {
  const core = {
    platform: 'fixture',
    keys_file: join(FIXTURE, 'appkeys.json'),
    compose_file: join(FIXTURE, 'app-compose.json'),
    sys_config_file: join(FIXTURE, 'sys-config.json'),
    simulator: { attestation_file: join(FIXTURE, 'attestation.bin') },
  };
  return {
    default: { core },
    internal: { address: `unix:${join(directory, 'dstack.sock')}` },
    'internal-v0': { address: `unix:${join(directory, 'tappd.sock')}` },
    external: { address: '127.0.0.1', port: 0 },
  };
}
