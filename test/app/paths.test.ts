import { once } from 'node:events';
import { globSync, readFileSync } from 'node:fs';
import { connect } from 'node:http2';
import { createConnection } from 'node:net';
import { join } from 'node:path';
import type { DescService } from '@bufbuild/protobuf';
import { expect, it, onTestFinished } from 'vitest';
import { DstackGuest } from '../../gen/dstack/guest/v1/guest_pb.ts';
import { Worker as WorkerV1 } from '../../gen/dstack/guest/v1/worker_pb.ts';
import { GuestAgent } from '../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { GuestApi } from '../../gen/dstack/guestagent/v1/guest_api_pb.ts';
import { Tappd } from '../../gen/dstack/guestagent/v1/tappd_pb.ts';
import { Worker } from '../../gen/dstack/guestagent/v1/worker_pb.ts';
import { Admin } from '../../gen/dstack/kms/v1/admin_pb.ts';
import { KMS, ReadOnly } from '../../gen/dstack/kms/v1/kms_pb.ts';
import { Onboard } from '../../gen/dstack/kms/v1/onboard_pb.ts';
import { Verifier } from '../../gen/dstack/verifier/v1/verifier_pb.ts';
import type { AgentOverrides } from '../../src/app/agent/guest-agent.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { baseUrl } from '../../src/client/kms-call.ts';
import { prpcUrl } from '../../src/client/provision.ts';
import { attestedIdentity, machineOf, testApp } from '../support/development-kms.ts';
import { type Place, send } from '../support/http/exact-target.ts';
import { Replica } from '../support/kms/replica.ts';
import { agentDirectory, startAgent } from '../support/running-agent.ts';
import { startTestVerifier } from '../support/verifier/running-verifier.ts';

const JSON_TYPE = { 'content-type': 'application/json' };
const TOKEN = 'a token that is long enough for every profile';
const app = testApp('paths');

async function agent(change: Record<string, unknown> = {}, overrides: AgentOverrides = {}) {
  const { path } = agentDirectory();
  const [host, limited] = [join(path, 'host.sock'), join(path, 'limited.sock')];
  const sockets = [{ address: `unix:${limited}`, methods: ['insecure-evidence'] }];
  const { directory, listeners } = await startAgent(
    {},
    { 'guest-api': { address: `unix:${host}` }, sockets, ...change },
    { powerOff: async () => undefined, ...overrides },
  );
  const address = listeners.external?.address;
  return {
    guest: { socketPath: directory.dstackSock },
    tappd: { socketPath: directory.tappdSock },
    host: { socketPath: host },
    limited: { socketPath: limited },
    outside: { port: address?.kind === 'tcp' ? address.port : 0 },
  };
}

async function kms(core: Record<string, unknown> = {}) {
  const [admin, readOnly] = [await sparePort(), await sparePort()];
  const replica = await Replica.onboarding([app], {
    core: {
      admin: { socket: '', enabled: true, port: admin, tls: {}, auth_token: TOKEN },
      read_only: { enabled: true, address: '127.0.0.1', port: readOnly },
      ...core,
    },
  });
  await replica.makeKeys();
  return {
    main: { protocol: 'https:', port: replica.port },
    admin: { protocol: 'https:', port: admin },
    readOnly: { protocol: 'https:', port: readOnly },
  };
}

/** Spellings that mean `path`. */
const sameAs = (path: string): string[] => [
  path,
  `/${path}`,
  path.replaceAll('/', '//'),
  `//${path.replaceAll('/', '///')}`,
  `http://localhost${path}`,
  `http://localhost/${path}`,
];

/** Spellings that some servers take for `path`. Ours do not. */
const unlike = (path: string): string[] => [
  `${path}/`,
  `${path}//`,
  `/.${path}`,
  `/health/..${path}`,
  `/%2e${path}`,
  `/%2F${path}`,
  `/%2F${path.slice(1)}`,
  `//localhost${path}`,
  `/\\${path.slice(1)}`,
  `/prpc/Version/../..${path}`,
  `/grpc./..${path}`,
];

/** Every spelling either gets the refusal of `path`, or reaches no method. */
async function expectRefused(place: Place, path: string, refusal: object, body: string | null = '{}'): Promise<void> {
  const query = body === null ? '' : '?json';
  for (const target of sameAs(path))
    expect.soft(await send(place, target + query, body, JSON_TYPE), target).toMatchObject(refusal);
  for (const target of unlike(path)) {
    const { status, json } = await send(place, target + query, body, JSON_TYPE);
    expect.soft(json['code'] === 'NOT_FOUND' ? 404 : status, target).toBeOneOf([401, 403, 404]);
  }
}

it('every method of every service answers under /prpc/<Service>.<Method>, and with doubled slashes', async () => {
  const { guest, tappd, host, outside } = await agent();
  const { main, admin, readOnly } = await kms();
  const listeners: [DescService, Place, string][] = [
    [GuestAgent, guest, ''],
    [DstackGuest, guest, '/v1'],
    [Tappd, tappd, '/prpc'],
    [Worker, outside, '/prpc'],
    [WorkerV1, outside, '/prpc/v1'],
    [GuestApi, host, '/api'],
    [KMS, main, '/prpc'],
    [ReadOnly, readOnly, '/prpc'],
    [Admin, { ...admin, headers: { 'x-admin-token': TOKEN } }, '/prpc'],
    [Onboard, { port: (await Replica.onboarding([])).port }, '/prpc'],
    [Verifier, { port: new URL((await startTestVerifier()).url).port }, '/prpc'],
  ];
  const declared = globSync(join(import.meta.dirname, '../../proto/dstack/**/*.proto')).flatMap((file) => {
    const text = readFileSync(file, 'utf8');
    return [...text.matchAll(/^service (\w+)/gm)].map(([, name]) => `${/^package (.*);/m.exec(text)?.[1]}.${name}`);
  });
  expect(listeners.map(([{ typeName }]) => typeName).toSorted()).toEqual(declared.toSorted());

  // No handler runs with this body, and the refusal lists the method's own fields.
  const body = '{"epoch":1}';
  for (const [service, place, mount] of listeners)
    for (const { name } of service.methods) {
      const { status, json } = await send(place, `${mount}/${name}?json`, body);
      expect.soft(json['code'], name).toBeOneOf(['INVALID_ARGUMENT', 'UNAUTHORIZED']);
      for (const path of [`/prpc/${service.name}.${name}`, `///prpc//${service.name}.${name}`, `/${mount}//${name}`])
        expect.soft(await send(place, `${path}?json`, body), path).toMatchObject({ status, json });
    }
}, 60_000);

it.each([false, true])('a name with its service keeps its API (Tappd on the same socket: %s)', async (beside) => {
  const { guest, tappd, outside } = await agent({}, { tappdBesideGuest: beside });
  const [frozen, v1] = ['{"path":"a"}', '{"domain":"a","algorithm":"secp256k1"}'];
  for (const [place, path, released, body] of [
    [guest, '/prpc/GuestAgent.GetKey', '/GetKey', frozen],
    [guest, '/prpc/GuestAgent.getKey', '/GetKey', frozen],
    [guest, '/prpc/DstackGuest.GetKey', '/v1/GetKey', v1],
    [outside, '/prpc/Worker.Info', '/prpc/v0/Info', '{}'],
    [outside, '/prpc/v1/Worker.Info', '/prpc/v1/Info', '{}'],
    [outside, '/prpc/Worker.Health', '/prpc/v1/Health', '{}'],
  ] as const) {
    const { text } = await send(place, `${released}?json`, body);
    expect(await send(place, `${path}?json`, body), path).toMatchObject({ status: 200, text });
  }
  // Upstream calls the frozen service DstackGuest too. Its requests must not get the other keys of /v1.
  for (const body of [frozen, '{"path":"a","algorithm":"secp256k1"}', '{"path":"","algorithm":"ed25519"}', '{}'])
    expect((await send(guest, '/prpc/DstackGuest.GetKey?json', body)).json['code'], body).toBe('INVALID_ARGUMENT');
  expect((await send(tappd, '/prpc/DstackGuest.GetKey?json')).json['hint']).toContain('POST /v1/GetKey is on');
  expect((await send(guest, '/prpc/Tappd.Info?json')).status).toBe(beside ? 200 : 404);
  expect((await send(guest, '/prpc/GetKey?json', frozen)).status).toBe(beside ? 400 : 404);
  for (const place of [tappd, outside])
    expect((await send(place, '/prpc/GuestAgent.GetKey?json', frozen)).json['code']).toBe('NOT_FOUND');
});

it('no spelling opens a limited socket', async () => {
  const { limited } = await agent({}, { tappdBesideGuest: true });
  const refusal = { status: 400, json: { code: 'UNAUTHORIZED' } };
  for (const path of ['/GetKey', '/v1/GetKey', '/prpc/GuestAgent.GetKey', '/prpc/GuestAgent%2EgetKey'])
    await expectRefused(limited, path, refusal);
  await expectRefused(limited, '/prpc/DstackGuest.IssueCert', refusal);
  await expectRefused(limited, '/GetKey', refusal, null);
  await expectRefused(limited, '/prpc/Tappd.DeriveKey', { status: 404 });
  await expectRefused(limited, `/${GuestAgent.typeName}/GetKey`, { json: { code: 'unauthenticated' } });
  expect((await send(limited, '//prpc/GuestAgent.GetQuote?json')).status).toBe(200);
});

it('no spelling gets around a scope of the public port', async () => {
  const { outside } = await agent({ external: { access: { anonymous_scopes: ['guest:version'] } } });
  const needs = (scope: string): object => ({ status: 401, json: { error: expect.stringContaining(scope) } });
  for (const path of ['/prpc/Info', '/prpc/Worker.Info', '/prpc/v1/Worker.Info', `/${Worker.typeName}/Info`])
    await expectRefused(outside, path, needs('guest:info'));
  await expectRefused(outside, '/prpc/Worker.Health', needs('guest:health'));
  await expectRefused(outside, '/attestation', needs('guest:attest-app-key'), null);
  await expectRefused(outside, '/status.json', needs('guest:dashboard'), null);
  for (const target of [...sameAs('/prpc/Version'), ...sameAs('/prpc/v1/Worker.Version'), ...sameAs('/health')])
    expect((await send(outside, target, null)).status, target).toBe(200);
});

it('no spelling gets around the admin token, attestation or session binding', async () => {
  const { main, admin, readOnly } = await kms({ require_session_binding: true });
  for (const path of ['/prpc/GetStatus', '/prpc/Admin.GetKmsKey', '/prpc/GetSessionEvidence/../GetStatus'])
    await expectRefused(admin, path, { status: 401 });
  const nonce = JSON.stringify({ nonce: '11'.repeat(32) });
  for (const path of sameAs('/prpc/GetSessionEvidence'))
    expect((await send(admin, `${path}?json`, nonce)).status, path).toBe(200);
  expect((await send(admin, '//prpc/GetStatus?/prpc/GetSessionEvidence?json')).status).toBe(401);

  const unbound = { ...main, ...(await attestedIdentity(main.port, machineOf(app))) };
  const request = '{"name":"a"}';
  for (const place of [main, unbound]) {
    const { status, json } = await send(place, '/prpc/GetKey?json', request);
    expect(json).toMatchObject({ error: expect.stringMatching(place === main ? /attestation/ : /session/i) });
    await expectRefused(place, '/prpc/KMS.GetKey', { status, json }, request);
  }
  await expectRefused(readOnly, '/prpc/KMS.GetTempCaCert', { status: 404 });
  await expectRefused(main, '/prpc/Admin.GetStatus', { json: { code: 'NOT_FOUND' } });
}, 60_000);

it('no spelling lets a link or a page of another site act on Onboard', async () => {
  const replica = await Replica.onboarding([]);
  const { port } = replica;
  for (const headers of [{ origin: 'https://example.com' }, { 'accept-language': 'en' }]) {
    await expectRefused({ port, headers }, '/prpc/Onboard.Bootstrap', { status: 403 }, '{"domain":"localhost"}');
    await expectRefused({ port, headers }, '/finish', { status: 403 }, null);
  }
  await expectRefused({ port }, '/prpc/Onboard.Bootstrap', { json: { error: 'Bootstrap takes POST only' } }, null);
});

it('a KMS address may end in a slash', async () => {
  const { main } = await kms();
  // The boot flow of dstack 0.5 appends `/prpc` to the address as it stands.
  expect((await send(main, '//prpc/GetTempCaCert?json', 'null')).json).toHaveProperty('temp_ca_cert');
  for (const end of ['', '/', '//', '/prpc', '/prpc/'])
    for (const url of [baseUrl(`https://kms.example.com${end}`).href, prpcUrl(`https://kms.example.com${end}`)])
      expect(url).toBe('https://kms.example.com/prpc');
});

it('a Connect call without its content type is told the header', async () => {
  const { guest } = await agent();
  const path = `/${GuestAgent.typeName}/GetKey`;
  for (const headers of [{}, { 'content-type': 'application/x-www-form-urlencoded' }])
    expect(await send(guest, path, '{"path":"a"}', headers)).toMatchObject({
      status: 415,
      text: expect.stringContaining("-H 'Content-Type: application/json'"),
    });
  expect((await send(guest, path, '{"path":"a"}', JSON_TYPE)).json).toHaveProperty('key');
  expect((await send(guest, '/grpc.health.v1.Health/Check')).text).toContain('Content-Type: application/json');
  const session = connect('http://localhost', { createConnection: () => createConnection(guest.socketPath) });
  onTestFinished(() => session.destroy());
  for (const body of [Buffer.alloc(1_000_000), '{}']) {
    const call = session.request({ ':method': 'POST', ':path': path }).end(body);
    expect((await once(call, 'response'))[0]).toMatchObject({ ':status': 415 });
    expect(String((await once(call, 'data'))[0])).toContain('Content-Type: application/json');
  }
  const stream = await send(guest, '/SpiffeWorkloadAPI/FetchX509SVID', '{}', JSON_TYPE);
  expect(stream).toMatchObject({ status: 415, text: expect.stringContaining('gRPC client') });
});
