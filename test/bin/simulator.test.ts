import { type ChildProcess, spawn, execFile } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { FIXTURE_DIR } from '../support/agent-fixture.ts';
import { call } from '../support/running-agent.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { DSTACK } from '../support/bin/command.ts';

/** GetKey for the path "test" with the keys of the recording (notes/guest-agent.md section 17). */
const KEY = '133e8ca6e532ead3e38f00347408771da296e9c70e8e3e362f485154e64ef4e8';

/** The file that the existing simulator reads in its folder. */
const EXISTING = `[default]
workers = 8
max_blocking = 64
ident = "dstack Simulator"
temp_dir = "/tmp"
keep_alive = 10
log_level = "debug"

[default.core]
keys_file = "appkeys.json"
compose_file = "app-compose.json"
sys_config_file = "sys-config.json"

[default.core.simulator]
enabled = true
attestation_file = "attestation.bin"

[internal-v0]
address = "unix:./tappd.sock"
reuse = true

[internal]
address = "unix:./dstack.sock"
reuse = true

[external]
address = "unix:./external.sock"
reuse = true

[guest-api]
address = "unix:./guest.sock"
reuse = true
`;

function folder(): string {
  const path = mkdtempSync(join(tmpdir(), 'simulator-'));
  onTestFinished(() => rmSync(path, { recursive: true, force: true }));
  return path;
}

/** Resolves once it has said where it listens, for the given number of times. */
async function simulator(cwd: string, places: number, ...args: readonly string[]): Promise<readonly string[]> {
  const child: ChildProcess = spawn(process.execPath, [DSTACK, 'simulator', ...args], {
    cwd,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  const said: string[] = [];
  if (child.stdout !== null)
    for await (const line of createInterface(child.stdout)) if (said.push(line) === places) return said;
  throw new Error(`ended after ${JSON.stringify(said)}`);
}

test('needs no options and no files', async () => {
  const cwd = folder();
  await simulator(cwd, 4);
  const key = await call(join(cwd, 'dstack.sock'), 'http://localhost/GetKey', { path: 'test' });
  expect(key.json['key']).toBe(KEY);
  expect((await call(join(cwd, 'external.sock'), 'http://localhost/prpc/Worker.Version')).status).toBe(200);
  expect((await call(join(cwd, 'guest.sock'), 'http://localhost/api/Info')).status).toBe(200);
  expect((await call(join(cwd, 'tappd.sock'), 'http://localhost/prpc/Tappd.Info')).status).toBe(200);
});

test('reads the file of the existing simulator, and serves on TCP too', async () => {
  const cwd = folder();
  cpSync(fileURLToPath(FIXTURE_DIR), cwd, { recursive: true });
  writeFileSync(join(cwd, 'dstack.toml'), EXISTING);
  const port = await sparePort();
  await simulator(cwd, 2, '--tcp', String(port));
  const answer = await call(null, `http://127.0.0.1:${port}/GetKey`, { path: 'test' });
  expect(answer.json['key']).toBe(KEY);
  expect(answer.headers['server']).toBe('dstack Simulator');
  const derived = await call(null, `http://127.0.0.1:${port}/prpc/Tappd.DeriveKey?json`, { path: 'test' });
  expect(derived.json['key']).toContain('BEGIN PRIVATE KEY');
  expect((await call(null, `http://127.0.0.1:${port}/prpc/Tappd.Info?json`)).json).toHaveProperty('app_id');
});

test('completes its start, and ends with status 0 on SIGTERM', async () => {
  const cwd = folder();
  const running = promisify(execFile)(process.execPath, [DSTACK, 'simulator'], { cwd });
  onTestFinished(() => void running.child.kill('SIGKILL'));
  await new Promise((resolve) => running.child.stdout?.once('data', resolve));
  const { json } = await call(join(cwd, 'dstack.sock'), 'http://localhost/Info', {});
  expect(json).toMatchObject({
    app_id: '5bb4ff9a3837357f19dc176407a5709c62eb6c56',
    instance_id: '1691ed1b47506cad7d08834668691d88246f5b1f',
  });
  running.child.kill('SIGTERM');
  const { stdout, stderr } = await running;
  expect(stdout.match(/\w+\.sock/g)).toEqual(['dstack.sock', 'tappd.sock', 'external.sock', 'guest.sock']);
  expect(stderr).not.toMatch(/^dstack: /m);
});

test('ends with status 1 when its start fails halfway', async () => {
  const port = await sparePort();
  const taken = createServer().listen(port, '127.0.0.1');
  onTestFinished(() => void taken.close());
  const running = promisify(execFile)(process.execPath, [DSTACK, 'simulator', '--tcp', String(port)], {
    cwd: folder(),
  });
  onTestFinished(() => void running.child.kill('SIGKILL'));
  await expect(running).rejects.toMatchObject({ code: 1, stderr: expect.stringContaining('EADDRINUSE') });
});
