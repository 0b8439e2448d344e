// The commands and the policy service as processes, for tests with a database.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished } from 'vitest';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { NOBODY } from '../../src/kms/policy/webhook/webhook-generation.ts';
import { DSTACK } from './bin/command.ts';

/** A compose hash. That of `NOBODY` has number 0. */
export const version = (number: number): string => String(number).padStart(64, '0');

/** Runs `dstack policy <words>`. @returns all that it has printed */
export async function policyCommand(words: string, place: { cwd?: string; env?: object } = {}, expected = 0) {
  const env = { ...process.env, ...place.env };
  const child = spawn(process.execPath, [DSTACK, 'policy', ...words.split(' ')], { cwd: place.cwd, env });
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  expect(child.exitCode, `policy ${words}\n${stdout}${stderr}`).toBe(expected);
  return stdout + stderr;
}

/** `dstack policy serve`, until the test ends. */
export async function instanceOf(policy: string, env = {}) {
  const port = await sparePort();
  const args = [DSTACK, 'policy', 'serve', '--policy', policy, '--listen', `127.0.0.1:${port}`];
  const child = spawn(process.execPath, args, { env: { ...process.env, ...env } });
  const ended = once(child, 'close');
  const kill = async (): Promise<void> => {
    child.kill('SIGKILL');
    await ended;
  };
  onTestFinished(kill);
  let log = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (log += chunk));
  const url = `http://127.0.0.1:${port}`;
  const health = async () => (await fetch(`${url}/health`)).json();
  await expect.poll(health, { timeout: 30_000 }).toBeDefined();
  return {
    url,
    port,
    health,
    kill,
    log: () => log,
    /** The decision about a version of the application of `NOBODY`, or the status that comes in its place. */
    async decide(composeHash: string) {
      const body = JSON.stringify({ ...NOBODY, composeHash });
      const response = await fetch(`${url}/file/app`, { method: 'POST', body });
      const json = (await response.json()) as object;
      if (!response.ok) return response.status;
      return 'allowed' in json ? 'allowed' : 'refused';
    },
  };
}
