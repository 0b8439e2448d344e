import { X509Certificate } from 'node:crypto';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { connect } from 'node:http2';
import { join } from 'node:path';
import { createClient } from '@connectrpc/connect';
import { createGrpcTransport } from '@connectrpc/connect-node';
import { afterEach, describe, expect, it } from 'vitest';
import { Health, HealthCheckResponse_ServingStatus as Status } from '../../../gen/grpc/health/v1/health_pb.ts';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.ts';
import { configOf, createWorkspace, NOW } from '../../support/development-kms.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { callAdmin } from '../../support/kms/admin-client.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';

const stops: (() => Promise<unknown>)[] = [];
afterEach(async () => {
  await Promise.all(stops.splice(0).map((stop) => stop()));
});

interface Service {
  readonly app: KmsApp;
  readonly client: TlsClient;
  readonly adminSocket: string;
  /** What `/ready` says: status, and the checks that are not well. */
  ready(): Promise<readonly [number, Readonly<Record<string, string>>]>;
}

/** A KMS that has just made its own root keys. */
async function startKms(core: Readonly<Record<string, unknown>> = {}, clock = (): number => NOW): Promise<Service> {
  const workspace = createWorkspace();
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  const app = createKmsApp(configOf(workspace, { auth_api: { type: 'dev' }, onboard, ...core }), { clock });
  stops.push(() => app.stop(500));
  await app.start();
  const client = new TlsClient(portOf(app));
  stops.push(async () => client.close());
  return {
    app,
    client,
    adminSocket: join(workspace.directory, 'admin.sock'),
    async ready() {
      const answer = await client.get('/ready');
      const checks = answer.json()['checks'] as readonly Readonly<Record<string, string>>[];
      const notWell = checks.filter(({ status }) => status !== 'ok');
      return [answer.status, Object.fromEntries(notWell.map(({ name = '', status = '' }) => [name, status]))];
    },
  };
}

async function grpcHealth(app: KmsApp): Promise<Status> {
  const transport = createGrpcTransport({
    baseUrl: `https://localhost:${portOf(app)}`,
    nodeOptions: { rejectUnauthorized: false },
  });
  return (await createClient(Health, transport).check({})).status;
}

describe('a KMS is ready', () => {
  it('when it has keys, and not while it waits for an operator', async () => {
    const { app, ready } = await startKms();
    expect(await ready()).toEqual([200, {}]);
    expect(await grpcHealth(app)).toBe(Status.SERVING);

    const waiting = createKmsApp(configOf(createWorkspace()));
    stops.push(() => waiting.stop(0));
    await waiting.start();
    const answer = await fetch(`http://127.0.0.1:${portOf(waiting)}/ready`);
    expect([answer.status, await answer.json()]).toEqual([
      503,
      {
        ready: false,
        checks: [
          { name: 'root keys', status: 'failed', reason: 'no root keys are in use yet' },
          { name: 'in service', status: 'ok' },
        ],
      },
    ]);
  });

  it('while its policy service answers and allows it, and says no address to strangers', async () => {
    let answers = true;
    const backend: Server = createServer((request, response) => {
      request.resume();
      if (!answers) return void request.socket.destroy();
      response.end(JSON.stringify({ isAllowed: true, gatewayAppId: '', reason: '' }));
    });
    await new Promise<void>((resolve) => backend.listen(0, '127.0.0.1', resolve));
    stops.push(async () => void backend.close());
    const url = `http://127.0.0.1:${(backend.address() as AddressInfo).port}`;
    const { app, client, ready, adminSocket } = await startKms({ auth_api: { type: 'webhook', webhook: { url } } });
    expect(await ready()).toEqual([200, {}]);

    answers = false;
    // An answer of the policy about the KMS itself counts for a second.
    await expect.poll(ready, { timeout: 10_000 }).toEqual([503, { policy: 'failed' }]);
    expect(await grpcHealth(app)).toBe(Status.NOT_SERVING);
    expect((await client.get('/ready')).body.toString()).not.toContain('127.0.0.1');
    expect((await callAdmin(adminSocket, 'GetStatus')).text).toContain(url);

    answers = true;
    await expect.poll(ready, { timeout: 10_000 }).toEqual([200, {}]);
  });

  it('without a question to its policy service for each stranger that asks', async () => {
    const policy = await startFakeServer();
    stops.push(async () => policy.close());
    const webhook = {
      auth_api: { type: 'webhook', webhook: { url: policy.url } },
      insecure_skip_self_authorization: true,
    };
    const { ready } = await startKms(webhook);
    for (let i = 0; i < 5; i++) expect(await ready()).toEqual([200, {}]);
    expect(policy.asked.length).toBeLessThan(5);
  });

  it.each([true, false])(
    'beyond the end of its first CAs, with a warning when the clock was set back (attested: %s)',
    async (attested) => {
      let now = NOW;
      const { ready, client } = await startKms(
        { attest_rpc_cert: attested, insecure_skip_self_authorization: true },
        () => now,
      );
      const authorities = async (): Promise<X509Certificate[]> => {
        const answer = (await client.call('GetTempCaCert')).json();
        return ['ca_cert', 'temp_ca_cert'].map((name) => new X509Certificate(String(answer[name])));
      };
      const first = await authorities();
      now = NOW + 11 * 365 * 86_400;
      await expect.poll(async () => (await ready())[1]['certificates'], { timeout: 20_000 }).toBeUndefined();
      for (const [at, renewed] of (await authorities()).entries()) {
        expect(Date.parse(renewed.validTo) / 1000).toBeGreaterThan(now + 9 * 365 * 86_400);
        expect(first[at]?.publicKey.equals(renewed.publicKey)).toBe(true);
      }
      now = NOW;
      expect(await ready()).toEqual([200, { clock: 'warning' }]);
    },
  );
});

it('a KMS warns when its clock is behind the time of its last start', async () => {
  const workspace = createWorkspace();
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  const statusAt = async (now: number): Promise<string> => {
    const app = createKmsApp(configOf(workspace, { auth_api: { type: 'dev' }, onboard }), { clock: () => now });
    await app.start();
    const status = await callAdmin(join(workspace.directory, 'admin.sock'), 'GetStatus');
    await app.stop(500);
    return (status.json()['checks'] as { name: string; status: string }[]).find(({ name }) => name === 'clock')
      ?.status as string;
  };
  expect(await statusAt(NOW)).toBe('ok');
  expect(await statusAt(NOW - 3600)).toBe('warning');
});

describe('a drained KMS', () => {
  it('is not ready, closes connections, and answers every call', async () => {
    const { client, ready, adminSocket, app } = await startKms();
    expect((await client.call('GetMeta')).headers['connection']).toBe('keep-alive');
    const session = connect(`https://localhost:${portOf(app)}`, { rejectUnauthorized: false });
    const toldToLeave = new Promise<void>((resolve) => session.once('goaway', () => resolve()));
    await new Promise<void>((resolve) => session.once('remoteSettings', () => resolve()));

    await callAdmin(adminSocket, 'Drain');
    await toldToLeave;
    expect(await ready()).toEqual([503, { 'in service': 'failed' }]);
    for (let call = 0; call < 3; call++) {
      const answer = await client.call('GetMeta');
      expect([answer.status, answer.headers['connection']]).toEqual([200, 'close']);
    }

    await callAdmin(adminSocket, 'Drain', { undo: true });
    expect(await ready()).toEqual([200, {}]);
    expect((await client.call('GetMeta')).headers['connection']).toBe('keep-alive');
  });
});
