import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ConnectRouter } from '@connectrpc/connect';
import { connectNodeAdapter } from '@connectrpc/connect-node';
import { afterAll, afterEach, expect, it, onTestFinished } from 'vitest';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import type { System } from '../../../src/cli/dev/bring-up.ts';
import { type Identity, impostor, kmsWithAgent, LATER_NAME } from '../../support/kms/later-replica.ts';
import { stopAll } from '../../support/kms/replicas.ts';
import { follow } from '../../support/page.ts';
import { call } from '../../support/running-agent.ts';
import { TlsClient } from '../../support/tls-client.ts';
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

/** Runs a command, and gives its exit status with all that it has written. */
const collect = ([command, ...args]: readonly [string, ...string[]], options: { readonly cwd: string }) =>
  new Promise<{ ended: unknown; output: string }>((resolve) => {
    execFile(command, args, { ...options, timeout: 600_000 }, (error, stdout, stderr) =>
      resolve({ ended: error === null ? 0 : (error.signal ?? error.code), output: stdout + stderr }),
    );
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

/** An agent that repeats one identity, as for a client that has kept it. @returns its socket */
async function repeatingAgent(identity: Identity, isHttp2: boolean): Promise<string> {
  const { key, certificate_chain: chain, kms_server_ca: kmsServerCa = '' } = identity;
  const getTlsKey = () => ({ key, certificateChain: [...chain], kmsServerCa });
  const routes = (router: ConnectRouter) =>
    router.service(GuestAgent, { getKey: () => ({ key: new Uint8Array(32) }), getTlsKey });
  const handler = connectNodeAdapter({ routes });
  const server = isHttp2
    ? createHttp2Server((request, response) => {
        // Python sends the socket's path.
        request.headers[':authority'] = 'localhost';
        handler(request, response);
      })
    : createServer(handler);
  const socket = join(mkdtempSync(join(folder, 'agent-')), 'sock');
  await once(server.listen(socket), 'listening');
  onTestFinished(() => void server.close());
  return socket;
}

// It runs the clients that the test of the guide has built.
it('each generated client tells a later replica from a tenant, before and after a rotation', async () => {
  const { first, socket, joinLater, tenant, client } = await kmsWithAgent();
  const earlier = await client();
  for (const isRotated of [false, true]) {
    if (isRotated) await first.rotate();
    const later = await joinLater();
    const { key, certificate_chain: chain } = await tenant();
    const anybody = new TlsClient(later.port);
    const { root_links: links = [] } = (await anybody.call('GetTempCaCert').finally(() => anybody.close())).json();
    // With the link, the tenant has a path to the earlier root too.
    const linked = { key, certificate_chain: [...chain.slice(0, 2), ...(links as string[])] };
    for (const [name, command] of Object.entries(CLIENTS)) {
      const kept = isRotated ? [await repeatingAgent(earlier, name !== 'javascript')] : [];
      for (const agent of [socket, ...kept]) {
        const run = (address: string) => collect([...command, agent, address], { cwd: join(folder, name) });
        const what = JSON.stringify({ name, isRotated, hasEarlierCa: agent !== socket });
        // Go follows no link under a path length of 0.
        const output = name === 'go' && agent !== socket ? 'failed to verify certificate' : '32 bytes';
        expect.soft((await run(`${LATER_NAME}:${later.port}`)).output, what).toContain(output);
        for (const identity of [linked, { key, certificate_chain: chain }]) {
          const { address, seen } = await impostor(identity);
          expect.soft(await run(address), what).toMatchObject({ ended: 1 });
          expect.soft([seen.connections > 0, seen.requests], what).toEqual([true, 0]);
        }
      }
    }
  }
});
