import { once } from 'node:events';
import { connect } from 'node:http2';
import { join } from 'node:path';
import { Code, createClient } from '@connectrpc/connect';
import { createConnectTransport, createGrpcTransport, createGrpcWebTransport } from '@connectrpc/connect-node';
import { Agent, request } from 'undici';
import { expect, it } from 'vitest';
import { DstackGuest } from '../../gen/dstack/guest/v1/guest_pb.ts';
import { Onboard } from '../../gen/dstack/kms/v1/onboard_pb.ts';
import { DstackClient, DstackClientV1 } from '../../sdk/typescript/src/index.ts';
import { createKmsApp } from '../../src/app/kms/kms.ts';
import { raTlsConnect } from '../../src/client/ra-tls-connect.ts';
import { createAgentCall } from '../../src/kms/self/agent-http.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import { cleanups } from '../support/cleanups.ts';
import { clock, configOf, createWorkspace } from '../support/development-kms.ts';
import { post, register, serving } from '../support/kms/onboard-client.ts';
import { portOf } from '../support/recorded-kms.ts';
import { agentDirectory, startAgent } from '../support/running-agent.ts';
import { startTestVerifier } from '../support/verifier/running-verifier.ts';

const JSON_TYPE = { 'content-type': 'application/json' };

/** Sends a line such as `GET /a` to a URL or a socket. Returns the status and the body. */
async function ask(
  address: string,
  line: string,
  headers: Record<string, string> = JSON_TYPE,
  body = '{}',
): Promise<string> {
  const [method = '', path = ''] = line.split(' ');
  const isSocket = address.startsWith('/');
  const dispatcher = new Agent({ connect: isSocket ? { socketPath: address } : { rejectUnauthorized: false } });
  const url = `${isSocket ? 'http://localhost' : address}${path}`;
  const answer = await request(url, { dispatcher, method, headers, body: method === 'GET' ? null : body });
  const text = await answer.body.text();
  await dispatcher.close();
  return `${answer.statusCode} ${text}`;
}

async function check(address: string, rows: readonly (readonly [string, number, string])[]): Promise<void> {
  for (const [line, status, text] of rows) {
    const answer = await ask(address, line);
    expect.soft(answer.slice(0, 3), line).toBe(String(status));
    expect.soft(answer, line).toContain(text);
  }
}

const ON_SOCKET = "is on the guest agent's socket dstack.sock.";

it('a form in place of JSON keeps the text of the error, and gets a hint', async () => {
  const socket = (await startAgent()).directory.dstackSock;
  const form = { 'content-type': 'application/x-www-form-urlencoded' };
  for (const line of ['POST /GetKey', 'POST /GetKey?json'])
    expect(JSON.parse((await ask(socket, line, form, 'name=my-api-key')).slice(4))).toEqual({
      error: 'expected ident at line 1 column 2',
      code: 'INVALID_ARGUMENT',
      hint: expect.stringMatching(/^The body must be a JSON object, and not a form\. Its fields are path, /),
    });
  expect(await ask(socket, 'POST /GetKey', form, '{"path":a=b}')).not.toContain('hint');
});

it("the agent's socket names the right path, in the caller's version of the API", async () => {
  const socket = (await startAgent()).directory.dstackSock;
  await check(socket, [
    ['POST /prpc/GetKey?json', 404, 'Here, use POST /GetKey.'],
    ['POST /GetKey/', 404, 'Here, use POST /GetKey.'],
    ['PUT /GetKey', 404, 'Here, use POST /GetKey.'],
    ['POST /DstackGuest.GetKey', 400, 'Here, use POST /GetKey.'],
    ['POST /v1.GetKey', 400, 'Here, use POST /v1/GetKey.'],
    ['POST /DstackGuestV1.GetKey', 400, 'Here, use POST /v1/GetKey.'],
    ['POST /v1/getkey', 404, 'Here, use POST /v1/GetKey.'],
    ['POST /prpc/v1/GetKey', 404, 'Here, use POST /v1/GetKey.'],
    ['POST /v0/GetToken', 404, 'Here, use POST /GetToken.'],
    ['POST /dstack.guest.v1.Guest/GetKey', 404, 'Here, use dstack.guest.v1.DstackGuest/GetKey.'],
    ['POST /dstack_guest.DstackGuest/GetKey', 404, 'Here, use dstack.guestagent.v1.GuestAgent/GetKey.'],
    ['POST /prpc/KMS.GetKey', 404, 'Here, use POST /GetKey. POST /prpc/GetKey is on the HTTPS port of a KMS'],
    ['GET /attestation', 400, "GET /attestation is on the guest agent's external port."],
    ['POST /GetKye', 400, '/GetKey, /GetQuote'],
    ['POST /constructor', 400, 'It serves'],
    [`POST ${'/a'.repeat(200)}/GetKey`, 404, 'It serves'],
  ]);
  const hint = "This is the guest agent's socket dstack.sock. Here, use POST /GetKey.";
  const json = async (line: string): Promise<unknown> =>
    JSON.parse((await ask(socket, line, { ...JSON_TYPE, accept: 'application/json' })).slice(4));
  expect(await json('POST /get_key')).toEqual({ error: 'Service not found: get_key', code: 'NOT_FOUND', hint });
  expect(await json('POST /GetKey/')).toMatchObject({ error: { code: 404, reason: 'Not Found' }, hint });
  expect(await ask(socket, 'POST /getkey', {}, '')).toBe(`400 \n\x19Service not found: getkey\x1a\x45${hint}`);
  expect(await ask(socket, 'GET /<b>mine/mine.GetKey')).not.toContain('mine');
});

it("the agent's other listeners send every kind of client to its socket", async () => {
  const limited = join(agentDirectory().path, 'limited.sock');
  const sockets = [{ address: `unix:${limited}`, methods: ['insecure-evidence'] }];
  const { directory, listeners } = await startAgent({}, { sockets });
  const address = listeners.external?.address;
  const baseUrl = `http://127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}`;
  await check(limited, [
    ['POST /GetKey', 400, 'main socket has them all'],
    ['POST /getkey', 400, `fewer rights. POST /GetKey ${ON_SOCKET}`],
  ]);
  for (const wrong of [baseUrl, directory.tappdSock]) {
    await check(wrong, [
      ['GET /GetQuote', 404, `/GetQuote ${ON_SOCKET}`],
      ['POST /prpc/GetKey', 400, `POST /GetKey ${ON_SOCKET}`],
    ]);
    for (const Client of [DstackClient, DstackClientV1])
      await expect(new Client(wrong).info()).rejects.toMatchObject({
        code: 'REFUSED',
        message: expect.stringContaining("is not the guest agent's socket"),
      });
  }
  await expect(createAgentCall(baseUrl)('Attest', {})).rejects.toThrow("is not the guest agent's socket");
  for (const transport of [
    createConnectTransport({ baseUrl, httpVersion: '1.1' }),
    createGrpcWebTransport({ baseUrl, httpVersion: '1.1' }),
    createGrpcTransport({ baseUrl, idleConnectionTimeoutMs: 1 }),
  ])
    await expect(createClient(DstackGuest, transport).getKey({})).rejects.toMatchObject({
      code: Code.Unimplemented,
      message: expect.stringContaining(`dstack.guest.v1.DstackGuest/GetKey ${ON_SOCKET}`),
    });
});

it('the KMS tells its state, before and after onboarding', async () => {
  const workspace = createWorkspace();
  const warnings: unknown[] = [];
  const log = { ...SILENT, warn: (_: unknown, text?: string) => void warnings.push(text) };
  const app = createKmsApp(configOf(workspace), { clock, log });
  cleanups.push(() => app.stop(500));
  await app.start();
  const port = portOf(app);
  const baseUrl = `http://127.0.0.1:${port}`;
  await check(baseUrl, [
    ['POST /prpc/GetMeta', 400, 'waits in Onboard mode. POST /prpc/GetMeta is on the HTTPS port'],
    ['POST /v1/GetKey', 404, `Onboard mode. POST /v1/GetKey ${ON_SOCKET}\n`],
    ['POST /dstack.kms.v1.KMS/GetKey', 404, 'Finish the setup'],
    ['POST /Bootstrap', 404, 'Here, use POST /prpc/Bootstrap.'],
    ['POST /finish', 404, 'Here, use GET /finish or POST /prpc/Finish.'],
  ]);
  const trust = { rootPem: null, check: async () => null };
  const { signal } = new AbortController();
  const target = { host: '127.0.0.1', port, trust, client: null, connectTimeoutMs: 60_000, signal };
  for (let count = 0; count < 2; count++) await expect(raTlsConnect(target)).rejects.toThrow('Onboard mode');
  expect(warnings.filter((text) => String(text).startsWith('a client tried TLS'))).toHaveLength(1);

  await register(port, workspace, []);
  await post(port, 'Bootstrap', { domain: 'localhost' });
  await ask(baseUrl, 'GET /finish');
  await serving(app);
  const finished = 'has finished onboarding';
  await check(baseUrl, [['POST /prpc/Onboard.Bootstrap?json', 400, finished]]);
  const onboard = createClient(Onboard, createConnectTransport({ baseUrl, httpVersion: '1.1' }));
  await expect(onboard.bootstrap({})).rejects.toThrow(finished);
  const session = connect(baseUrl).on('error', () => undefined);
  expect(String((await once(session, 'goaway'))[2])).toContain(finished);
  session.destroy();
  await check(`https://127.0.0.1:${port}`, [
    ['POST /prpc/Onboard.Bootstrap?json', 400, '[ONBOARDING_OVER]'],
    ['GET /finish', 404, `${finished}. GET /finish or`],
    ['GET /GetMeta', 404, 'Here, use POST /prpc/GetMeta.'],
    ['GET /GetQuote', 404, ON_SOCKET],
    ['POST /prpc/Admin.GetStatus', 400, "POST /prpc/GetStatus is on the KMS's admin API."],
  ]);
  await check(join(workspace.directory, 'admin.sock'), [['POST /prpc/GetMeta', 400, 'is on the HTTPS port']]);
});

it('the Verifier lists its paths, and names a field of the wrong type', async () => {
  const { url } = await startTestVerifier();
  await check(url, [['GET /', 404, 'This is the Verifier. It serves /prpc/Verify, /health, /verify, /openapi.json']]);
  for (const [path, body, text] of [
    ['/prpc/Verify', '{"expect_file":{}}', 'expected a string at line 1 column 15 (field `expect_file`)'],
    ['/prpc/Verify', '{"devices":7}', '(field `devices`)'],
    ['/prpc/Verify', '{"devices":{"any_of":7}}', '(field `devices.any_of`)'],
    ['/dstack.verifier.v1.Verifier/Verify', '{"expectFile":{}}', 'expect_file'],
    ['/verify', '{"attestation":7}', 'attestation'],
  ] as const)
    expect.soft(await ask(url, `POST ${path}`, JSON_TYPE, body)).toContain(text);
});
