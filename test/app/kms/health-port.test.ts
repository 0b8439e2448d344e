import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { expect, it, onTestFinished } from 'vitest';
import { createKmsApp } from '../../../src/app/kms/kms.ts';
import { parseKmsConfig } from '../../../src/kms/config/kms-config.ts';
import { clock, createWorkspace } from '../../support/development-kms.ts';
import { callAdmin } from '../../support/kms/admin-client.ts';
import { post, serving } from '../../support/kms/onboard-client.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';

async function kmsWith(rpc: object = {}) {
  const workspace = createWorkspace();
  writeFileSync(workspace.policyFile, '{}');
  const port = await sparePort();
  const core = { ...workspace.core, insecure_skip_self_authorization: true };
  const config = parseKmsConfig({ rpc: { address: '127.0.0.1', port: 0, health_port: port, ...rpc }, core }, 'test');
  const app = createKmsApp(config, { clock });
  onTestFinished(() => app.stop(0));
  /** As the simplest prober asks: HTTP/1.0 without any header. */
  const probe = (path: string): Promise<string> => {
    const socket = connect(port, '127.0.0.1');
    socket.write(`GET ${path} HTTP/1.0\r\n\r\n`);
    return text(socket);
  };
  const finish = async (): Promise<void> => {
    await post(portOf(app), 'Bootstrap', { domain: 'localhost' });
    await post(portOf(app), 'Finish', {});
    await serving(app);
  };
  return { app, port, probe, finish, admin: `${workspace.directory}/admin.sock` };
}

const OK = /^HTTP\/1\.. 200 /;
const notReady = (reason: string): RegExp => new RegExp(`^HTTP/1\\.. 503 .*${reason}`, 's');

it('answers a trusted proxy without a PROXY header, in both modes and while the KMS drains', async () => {
  const { app, probe, finish, admin } = await kmsWith({ proxy_protocol: true, trusted_proxies: ['127.0.0.1'] });
  await app.start();
  expect(await probe('/health')).toMatch(OK);
  expect(await probe('/ready')).toMatch(notReady('no root keys'));
  await finish();
  await expect.poll(() => probe('/ready')).toMatch(OK);
  for (const path of [
    '/',
    '/metrics',
    '/finish',
    '/prpc/GetMeta',
    '/prpc/GetTempCaCert',
    '/grpc.health.v1.Health/Check',
  ])
    expect(await probe(path)).toMatch(/^HTTP\/1\.. 404 /);

  await callAdmin(admin, 'Drain');
  expect(await probe('/ready')).toMatch(notReady('taken out of service'));
  expect(await probe('/health')).toMatch(OK);
  await callAdmin(admin, 'Drain', { undo: true });
  expect(await probe('/ready')).toMatch(OK);
}, 60_000);

it('is not ready while the last calls finish, and closes with the KMS', async () => {
  const { app, probe, finish } = await kmsWith();
  await app.start();
  await finish();
  const caller = connectTls({ host: '127.0.0.1', port: portOf(app), rejectUnauthorized: false });
  caller.write('POST /prpc/GetMeta?json HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n');
  await once(caller, 'data');
  const stopped = app.stop(30_000);
  expect(await probe('/ready')).toMatch(notReady('the KMS is stopping'));
  expect(await probe('/health')).toMatch(OK);
  caller.end('{}');
  await stopped;
  await expect(probe('/health')).rejects.toMatchObject({ code: 'ECONNREFUSED' });
}, 60_000);

it('does not start when the port is taken', async () => {
  const { app, port } = await kmsWith();
  const other = createServer().listen(port, '127.0.0.1');
  onTestFinished(() => void other.close());
  await once(other, 'listening');
  await expect(app.start()).rejects.toThrow(String(port));
});
