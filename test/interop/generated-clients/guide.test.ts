import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import type { System } from '../../../src/cli/dev/bring-up.js';
import { follow } from '../../support/page.js';
import { collect } from '../process.mjs';
import { startSystem } from '../system.mjs';

const root = join(import.meta.dirname, '../../..');
const folder = mkdtempSync(join(tmpdir(), 'generated-'));
const running = await startSystem(root, 'tdx');
const { directory, agentSocket, kmsUrl } = JSON.parse(readFileSync(running.file, 'utf8')) as System;
afterAll(async () => {
  await running.stop();
  rmSync(folder, { recursive: true });
});

it('Python accepts the KMS, and applications as server and client, with its default settings', async () => {
  const script = join(import.meta.dirname, 'strict_tls.py');
  expect(await collect(['python3', script, agentSocket, kmsUrl], { cwd: folder })).toEqual({
    ended: 0,
    output: 'KMS 200\npeer client.example\n',
  });
});

it('the clients of the guide generate, and reach agent and KMS', async () => {
  const own = {
    'PACKAGE="$PWD"': `PACKAGE='${root}'`,
    '$(mktemp -d)': folder,
    '~/.dstack-dev': directory,
    'localhost:12001': new URL(kmsUrl).host,
  };
  const stop = await follow('docs/api.md', { folder, from: 'Generated clients', own });
  await stop();
  const node = [process.execPath, '--input-type=module', '-e', readFileSync(join(folder, 'connect.mjs'), 'utf8')];
  const { output } = await collect(['env', `DSTACK_SIMULATOR_ENDPOINT=${agentSocket}`, ...node], { cwd: root });
  expect(output).toMatch(/^[0-9a-f]{64}\n$/);
  expect(await collect(['go', 'vet', '.', 'dstack/...'], { cwd: join(folder, 'go') })).toMatchObject({ ended: 0 });
  expect(await collect(['go', 'build', 'dstack/verifier/v1'], { cwd: join(folder, 'go') })).toMatchObject({ ended: 0 });
  const stub: [string, ...string[]] = [
    'venv/bin/python',
    '-c',
    'from dstack.verifier.v1.verifier_pb2_grpc import VerifierStub',
  ];
  expect(await collect(stub, { cwd: join(folder, 'python') })).toMatchObject({ ended: 0 });
});
