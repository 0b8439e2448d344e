import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { scratch } from '../../support/native/addon.ts';
import { root } from '../../support/packed-package.ts';

vi.setConfig({ testTimeout: 120_000 });

function dev(args: readonly string[], cwd = root, env = process.env) {
  const child = spawn(process.execPath, [join(root, 'bin/dstack.mjs'), 'dev', ...args], { cwd, env, detached: true });
  const seen = { stdout: '', stderr: '' };
  child.stdout.on('data', (chunk: Buffer) => (seen.stdout += chunk.toString()));
  child.stderr.on('data', (chunk: Buffer) => (seen.stderr += chunk.toString()));
  onTestFinished(() => void child.kill('SIGKILL'));
  const ended = once(child, 'close').then(([status]) => ({ status: status as number, ...seen }));
  const says = (stream: keyof typeof seen, text: string) =>
    vi.waitFor(() => void expect(seen[stream]).toContain(text), { timeout: 90_000, interval: 10 });
  return { child, seen, ended, says };
}

it('ends with the status of the command, which has its own streams and leaves nothing behind', async () => {
  const folder = await scratch();
  writeFileSync(join(folder, 'compose.yaml'), 'services:\n  web:\n    image: web\n');
  const script = 'read line; echo "$line $DSTACK_DEV_DIR"; dstack key get a --hex; exit 7';
  const { child, ended } = dev(['--compose', 'compose.yaml', '--', 'env', 'sh', '-c', script], folder);
  child.stdin.end('typed\n');
  const { status, stdout, stderr } = await ended;
  expect([status, stderr]).toEqual([7, expect.stringContaining('web has its keys')]);
  const [, directory] = /^typed (\/.+)\n[0-9a-f]{64}\n$/.exec(stdout) ?? [];
  expect([directory, existsSync(directory ?? '/')]).toEqual([expect.any(String), false]);
});

it('keeps the system until a command has cleaned up after a signal', async () => {
  const script = "trap 'dstack key get a --hex; kill $!; exit 3' TERM; echo started; sleep 100 & wait";
  const { child, ended, says } = dev(['--', 'sh', '-c', script]);
  await says('stdout', 'started');
  child.kill('SIGTERM');
  expect(await ended).toMatchObject({ status: 3, stdout: expect.stringMatching(/^started\n[0-9a-f]{64}\n$/) });
});

it('does not pass when it is stopped before the command', async () => {
  const { child, ended, says } = dev(['--', 'true']);
  await says('stderr', 'starting the KMS');
  child.kill('SIGINT');
  expect((await ended).status).toBe(130);
});

it('stops the command and ends with 125 when a service dies', async () => {
  const { child, ended, says } = dev(['--', 'sh', '-c', 'echo started; exec sleep 100']);
  await says('stdout', 'started');
  const [kms = ''] = readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8').split(' ');
  process.kill(Number(kms), 'SIGKILL');
  expect(await ended).toMatchObject({ status: 125, stderr: expect.stringContaining('KMS ended with SIGKILL') });
});

it('tells a missing program from a failed test', async () => {
  expect(await dev(['--', 'no-such-program']).ended).toMatchObject({ status: 127 });
});

it.each([
  ['true', 'too many arguments'],
  ['--up', '--up needs --compose'],
  ['--compose a.yaml --secrets .env', '--secrets needs --up'],
  ['--once -- true', 'no program'],
])('refuses dev %s', async (words, reason) => {
  expect(await dev(words.split(' ')).ended).toMatchObject({ status: 2, stderr: expect.stringContaining(reason) });
});

it('says that --up needs Docker before it starts anything', async () => {
  const folder = await scratch();
  writeFileSync(join(folder, 'compose.yaml'), 'services:\n  web:\n    image: web\n');
  const words = ['--dir', 'dev', '--compose', 'compose.yaml', '--up', '--', 'true'];
  expect(await dev(words, folder, { ...process.env, PATH: folder }).ended).toMatchObject({
    status: 125,
    stderr: expect.stringContaining('--up needs Docker with its Compose plugin'),
  });
  expect(existsSync(join(folder, 'dev'))).toBe(false);
});
