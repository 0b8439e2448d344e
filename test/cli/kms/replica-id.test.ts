import { once } from 'node:events';
import { connect } from 'node:http2';
import { afterEach, expect, it, onTestFinished, vi } from 'vitest';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import { callUrl } from '../../../src/cli/call-url.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { type AdminPlace, createAdminCall, OtherReplica } from '../../../src/cli/shared/admin/admin-client.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { callAdmin } from '../../support/kms/admin-client.ts';
import { Replica, stopAll } from '../../support/kms/replica.ts';
import { tcpBalancer } from '../../support/tcp-balancer.ts';

vi.setConfig({ testTimeout: 120_000 });
afterEach(stopAll);

const { drain, getStatus } = Admin.method;
const TOKEN = 'a'.repeat(64);
const OTHER = '0'.repeat(32);
const get = (url: string) => callUrl(new URL(url), { timeoutMs: 30_000, maxAnswer: 2 ** 16 });
const callAt = (address: string, more: Partial<AdminPlace> = {}) =>
  createAdminCall({ config: null, address, token: null, ...more });
const isDrained = async (kms: Replica): Promise<boolean> =>
  (await kms.call(getStatus)).checks.some(({ name, status }) => name === 'in service' && status !== 'ok');

it('shows one id on the main port in both modes and on every response to administrators, until it restarts', async () => {
  const port = await sparePort();
  const kms = await Replica.onboarding([]);
  const socket = kms.path('admin.sock');
  kms.core = { admin: { socket, enabled: true, port, auth_token: TOKEN } };
  await kms.start();
  const { replica } = await get(`http://127.0.0.1:${kms.port}/health`);
  expect(replica).toMatch(/^[0-9a-f]{32}$/);
  await kms.makeKeys();
  for (const path of ['/health', '/ready']) {
    const answer = await get(`${kms.url}${path}`);
    expect(answer.replica).toBe(replica);
    expect(Math.abs((answer.date ?? 0) - Date.now())).toBeLessThan(60_000);
  }
  const [token, other] = [{ 'x-admin-token': TOKEN }, { 'dstack-replica': OTHER }];
  const answers = await Promise.all([
    callAdmin(socket, 'GetStatus'),
    callAdmin(socket, 'Later'),
    callAdmin(socket, 'Drain', {}, other),
    callAdmin(port, 'GetStatus', {}, token),
    callAdmin(port, 'Drain', {}, other),
    callAdmin(port, 'Drain', {}, { ...token, ...other }),
  ]);
  expect(answers.map(({ status, headers }) => [status, headers['dstack-replica']])).toEqual(
    [200, 400, 412, 200, 401, 412].map((status) => [status, replica]),
  );
  const session = connect(`http://127.0.0.1:${port}`);
  onTestFinished(() => session.destroy());
  const grpc = { ':method': 'POST', ':path': '/dstack.kms.v1.Admin/Reload', 'content-type': 'application/grpc' };
  for (const [more, status] of [
    [{}, 401],
    [token, 200],
    [{ ...token, ...other }, 412],
  ] as const) {
    const [headers] = await once(
      session
        .request({ ...grpc, ...more })
        .end(Buffer.alloc(5))
        .resume(),
      'response',
    );
    expect(headers).toMatchObject({ ':status': status, 'dstack-replica': replica });
  }
  expect(await isDrained(kms)).toBe(false);

  const call = callAt(`unix:${socket}`, { replica: String(replica) });
  await call(getStatus);
  await kms.start();
  await expect(call(drain)).rejects.toMatchObject({ name: 'OtherReplica', code: 'UNAVAILABLE' });
  expect(await isDrained(kms)).toBe(false);
});

it('carries out no call on another replica than the first, or than the main port has shown', async () => {
  const [a, b] = [await Replica.onboarding([]), await Replica.onboarding([])];
  const [ofA, ofB] = [a.path('admin.sock'), b.path('admin.sock')];
  const call = callAt(await tcpBalancer((n) => (n % 2 === 0 ? ofA : ofB)));
  await call(getStatus);
  await expect(call(drain)).rejects.toBeInstanceOf(OtherReplica);
  await call(getStatus);
  const { replica } = await get(`http://127.0.0.1:${a.port}/health`);
  await expect(callAt(`unix:${ofB}`, { replica: String(replica) })(drain)).rejects.toBeInstanceOf(OtherReplica);
  expect(await isDrained(b)).toBe(false);
});

it.each([
  [401, '', 'wants the token'],
  [502, '<html>', 'status 502'],
  [503, '{"error":"no backend"}', 'no backend'],
])("keeps the message of a proxy's %i, and takes it for no replica", async (status, body, message) => {
  const server = await startFakeServer();
  onTestFinished(server.close);
  for (const place of [{}, { replica: OTHER }]) {
    const call = callAt(server.url, place);
    server.respond = (_, response) => void response.writeHead(status).end(body);
    await expect(call(drain)).rejects.toThrow(message);
    server.respond = (_, response) => void response.writeHead(200, { 'dstack-replica': OTHER }).end('null');
    await call(drain);
    server.respond = (_, response) => void response.writeHead(400).end('{"error":"Service not found: Drain"}');
    await expect(call(drain)).rejects.toBeInstanceOf(OtherReplica);
  }
});
