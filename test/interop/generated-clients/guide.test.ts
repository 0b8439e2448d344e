import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, expect, it } from 'vitest';
import type { System } from '../../../src/cli/dev/bring-up.js';
import { type Identity, impostor, kmsWithAgent, LATER_NAME } from '../../support/kms/later-replica.js';
import { stopAll } from '../../support/kms/replicas.js';
import { follow } from '../../support/page.js';
import { call } from '../../support/running-agent.js';
import { TlsClient } from '../../support/tls-client.js';
import { collect } from '../process.mjs';
import { startSystem } from '../system.mjs';

const root = join(import.meta.dirname, '../../..');
const folder = mkdtempSync(join(tmpdir(), 'generated-'));
const running = await startSystem(root, 'tdx');
const { directory, agentSocket, kmsUrl } = JSON.parse(readFileSync(running.file, 'utf8')) as System;
afterEach(stopAll);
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

const CLIENTS: Readonly<Record<string, readonly [string, ...string[]]>> = {
  go: ['./client'],
  python: ['venv/bin/python', 'client.py'],
  java: ['java', '--enable-native-access=ALL-UNNAMED', '-cp', 'target/classes:target/dependency/*', 'Client'],
  javascript: [process.execPath, join(root, 'examples/grpc/javascript/client.mjs')],
};

it('curl with the options of dstack dev accepts the KMS, and refuses a tenant', async () => {
  const wanted = { subject: 'tenant', alt_names: ['kms-b.test'], usage_server_auth: true };
  const tenant = (await call(agentSocket, 'http://localhost/GetTlsKey', wanted)).json as unknown as Identity;
  const { address, seen } = await impostor(tenant);
  const curl = (url: string, ...more: string[]) =>
    collect(
      [
        'curl',
        '-sS',
        '--noproxy',
        '*',
        '-K',
        `${directory}/clients/app.curl`,
        ...more,
        `${url}/prpc/getKey?json`,
        '-d',
        '{"name":"a"}',
      ],
      { cwd: folder },
    );
  expect(await curl(kmsUrl)).toEqual({ ended: 0, output: expect.stringContaining('"key"') });
  expect(await curl('https://kms-b.test', '--connect-to', `::${address}`)).toMatchObject({ ended: 60 });
  expect(seen).toEqual({ connections: 1, requests: 0 });
});

// It runs the clients that the test of the guide has built.
it('each generated client tells a later replica from a tenant, before and after rotations', async () => {
  const { first, socket, joinLater, tenant } = await kmsWithAgent();
  for (const rotations of [0, 1, 2]) {
    if (rotations > 0) await first.rotate();
    const later = await joinLater();
    const { key, certificate_chain: chain } = await tenant();
    const anybody = new TlsClient(later.port);
    const { root_links: links = [], ca_cert: current } = (await anybody.call('GetTempCaCert')).json();
    anybody.close();
    // The tenant adds every certificate that could lengthen the path to a root.
    const padded = [...new Set([...chain, ...(links as string[]), String(current)])];
    for (const [name, command] of Object.entries(CLIENTS)) {
      const run = (address: string) => collect([...command, socket, address], { cwd: join(folder, name) });
      const what = `${name} after ${rotations} rotations`;
      const accepted = { ended: 0, output: expect.stringContaining('32 bytes') };
      expect.soft(await run(`${LATER_NAME}:${later.port}`), what).toEqual(accepted);
      const { address, seen } = await impostor({
        key,
        certificate_chain: rotations === 0 ? chain.slice(0, 2) : padded,
      });
      const refusal = {
        ended: 1,
        output: expect.stringMatching(/path length|PATH_LENGTH|too many intermediates|is an application/),
      };
      expect.soft(await run(address), what).toEqual(refusal);
      expect.soft(seen.requests, what).toBe(0);
    }
  }
});
