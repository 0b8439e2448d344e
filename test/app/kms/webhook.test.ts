import { createHash } from 'node:crypto';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { SILENT } from '../../../src/lib/log/log.ts';
import {
  identityOf,
  RECORDED_AT,
  recordedCore,
  recordedKeyDirectory,
  vectorText,
  recordedClient,
} from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { developmentChipId } from '../../../src/simulator/snp/snp-machine.ts';
import { attestedClient, SEED } from '../../support/development-kms.ts';
import { app, snp } from '../../support/kms/callers.ts';
import { Replica, STANDALONE } from '../../support/kms/replica.ts';

interface RecordedWebhookCall {
  readonly method: string;
  readonly path: string;
  readonly headers: Record<string, string>;
  readonly body?: Record<string, unknown>;
}

interface RecordedCase {
  readonly evidence: string;
  readonly form: string;
  readonly client_pem: string;
  readonly request: Record<string, unknown>;
  readonly webhook: readonly RecordedWebhookCall[];
  readonly status: number;
  readonly answer: Record<string, unknown>;
}

const ALLOWED = { isAllowed: true, gatewayAppId: '0x7777777777777777777777777777777777777777', reason: '' };
const all = JSON.parse(vectorText('kms/boot-info.json')) as RecordedCase[];
const named = (name: string): RecordedCase => {
  const found = all.find((entry) => entry.evidence === name);
  if (found === undefined) throw new Error(`no recording of ${name}`);
  return found;
};

const received: { method: string; path: string; headers: Record<string, unknown>; body: string }[] = [];
let respond: (request: IncomingMessage, response: ServerResponse) => void;
let webhook: Server;
let kms: Replica;
const warned: object[] = [];

const answerJson =
  (value: unknown, status = 200) =>
  (_request: IncomingMessage, response: ServerResponse): void => {
    response.writeHead(status, { 'Content-Type': 'application/json' }).end(JSON.stringify(value));
  };

beforeAll(async () => {
  webhook = createServer((request, response) => {
    const chunks: Buffer[] = [];
    request.on('data', (chunk: Buffer) => chunks.push(chunk));
    request.once('end', () => {
      // An auth service of the time of the recordings.
      if (request.url?.startsWith('/authorize') === true) return void response.writeHead(404).end();
      received.push({
        method: request.method ?? '',
        path: request.url ?? '',
        headers: request.headers,
        body: Buffer.concat(chunks).toString(),
      });
      respond(request, response);
    });
  });
  await new Promise<void>((resolve) => webhook.listen(0, '127.0.0.1', resolve));
  const url = `http://127.0.0.1:${(webhook.address() as AddressInfo).port}`;
  kms = await Replica.start({
    core: recordedCore(recordedKeyDirectory(), { auth_api: { type: 'webhook', webhook: { url } } }),
    overrides: { clock: () => RECORDED_AT, log: { ...SILENT, warn: (fields) => void warned.push(fields) } },
    endsWith: [],
  });
});

/** What the KMS logs about the calls that `work` makes. */
async function refusalsLogged(work: () => Promise<unknown>): Promise<readonly object[]> {
  warned.length = 0;
  await work();
  return warned.filter((fields) => 'reason' in fields);
}

afterAll(async () => {
  await kms.remove();
  webhook.closeAllConnections();
  webhook.close();
});

beforeEach(() => {
  received.length = 0;
  respond = answerJson(ALLOWED);
});

async function getAppKey(
  { client_pem: pem, request }: RecordedCase,
  method = 'GetAppKey',
): Promise<{ status: number; body: Record<string, unknown> }> {
  const client = new TlsClient(kms.port, identityOf(pem));
  const answer = await client.call(method, request);
  client.close();
  return { status: answer.status, body: answer.json() };
}

/** Fields that answers have since dstack 0.6.4. */
const SINCE_THEN = ['root_epoch', 'sealed_env_key', 'app_epoch'];

describe('the policy webhook', () => {
  it.each(['tdx', 'tdx-after-ready', 'nitro'])(
    'is sent the same JSON key for key, and ours after it: %s',
    async (name) => {
      const entry = named(name);
      const answer = await getAppKey(entry);
      expect(answer).toMatchObject({ status: entry.status, body: entry.answer });
      expect(Object.keys(answer.body)).toEqual([...Object.keys(entry.answer), ...SINCE_THEN]);
      const [call, ...more] = received;
      const [expected] = entry.webhook;
      expect(more).toEqual([]);
      expect(call).toMatchObject({ method: expected?.method, path: expected?.path });
      expect(call?.headers).toMatchObject({
        'content-type': 'application/json',
        'user-agent': expect.stringMatching(/^dstack-kms\//),
        accept: '*/*',
      });
      const body = JSON.parse(call?.body ?? '') as Record<string, unknown>;
      expect(Object.entries(body)).toEqual([
        ...Object.entries(expected?.body ?? {}),
        ['attestationMode', expected?.body?.['teeVariant']],
      ]);
    },
  );

  it('is asked about version 2 events in their stripped form, which the existing KMS refuses', async () => {
    expect((await getAppKey(named('tdx-events-v2'))).status).toBe(200);
    expect(received).toHaveLength(1);
  });

  it.each(['nitro-debug', 'nitro-image-hash-mismatch'])(
    'is not asked about an enclave whose image is not what it says: %s',
    async (name) => {
      const { status, body } = await getAppKey(named(name));
      expect({ status, code: body['code'] }).toEqual({
        status: name === 'nitro-debug' ? 422 : 400,
        code: 'UNAUTHORIZED',
      });
      expect(
        String(body['error']).startsWith(
          'App not allowed: Failed to verify os image hash: Failed to verify os image hash: ',
        ),
      ).toBe(true);
      expect(received).toEqual([]);
    },
  );

  it('is not asked about GCP as long as no project is listed', async () => {
    const { body } = await getAppKey(named('gcp-tdx'));
    expect(body).toEqual({
      error: 'gcp tdx key release is not enabled: core.gcp_projects is empty',
      code: 'UNAUTHORIZED',
    });
    expect(received).toEqual([]);
  });

  it('is not asked about SEV-SNP as long as its gate is closed, for no kind of key', async () => {
    for (const method of ['GetAppKey', 'GetKmsKey']) {
      const { status, body } = await getAppKey(named('sev-snp'), method);
      expect({ status, body }).toEqual({
        status: 400,
        body: { error: 'amd sev-snp key release is not enabled', code: 'UNAUTHORIZED' },
      });
    }
    expect(received).toEqual([]);
  });

  it('is sent the same keys for SEV-SNP when the gate is open, the hash of the chip id for the device', async () => {
    const url = `http://127.0.0.1:${(webhook.address() as AddressInfo).port}`;
    // The recorded report has version 2, which names no CPU and so meets no minimum.
    const core = {
      auth_api: { type: 'webhook', webhook: { url } },
      sev_snp_key_release: true,
      image: { verify: false },
    };
    const open = await Replica.start({ core: { ...STANDALONE, ...core } });
    const client = await attestedClient(open.port, snp());
    received.length = 0;
    const answer = await client.call('GetAppKey', { api_version: 1 });
    client.close();
    expect(answer.status).toBe(200);
    expect(Object.keys(answer.json())).toEqual([...Object.keys(named('tdx').answer), ...SINCE_THEN]);
    expect(received.shift()).toMatchObject({ method: 'GET', path: '/sevSnpTcbRequirements' });
    const sent = JSON.parse(received[0]?.body ?? '') as Record<string, unknown>;
    expect(Object.keys(sent)).toEqual([...Object.keys(named('tdx').webhook[0]?.body ?? {}), 'attestationMode']);
    expect(sent).toMatchObject({
      teeVariant: 'dstack-amd-sev-snp',
      deviceId: createHash('sha256').update(developmentChipId(SEED, 'Genoa')).digest('hex'),
      appId: app.appId.toString('hex'),
      composeHash: app.composeHash.toString('hex'),
      tcbStatus: 'UpToDate',
      advisoryIds: [],
    });
    expect(received).toHaveLength(1);
  });

  it('denies with its reason, as a measurement that is not listed', async () => {
    respond = answerJson({ isAllowed: false, gatewayAppId: '', reason: 'App not registered' });
    expect(await getAppKey(named('tdx'))).toEqual({
      status: 403,
      body: { error: 'App not allowed: Boot denied: App not registered', code: 'MEASUREMENT_NOT_FOUND' },
    });
    expect(await getAppKey(named('tdx'), 'GetKmsKey')).toMatchObject({
      body: { error: 'Boot denied: App not registered', code: 'MEASUREMENT_NOT_FOUND' },
    });
    expect(received.map(({ path }) => path)).toEqual(['/bootAuth/app', '/bootAuth/kms']);
  });

  it.each([
    'authorization backend unavailable',
    'connect ECONNREFUSED 127.0.0.1:8545',
    'request timeout (code=TIMEOUT, version=6.13.4)',
    'HTTP request failed.\n\nURL: https://node.example/v2/s3cret\nDetails: fetch failed\nVersion: viem@2.31.7',
  ])('that cannot read its chain has not decided: %s', async (reason) => {
    respond = answerJson({ isAllowed: false, gatewayAppId: '', reason });
    const logged = await refusalsLogged(() =>
      expect(getAppKey(named('tdx'))).resolves.toEqual({
        status: 503,
        body: {
          error: 'App not allowed: Boot denied: authorization backend unavailable',
          code: 'INTERNAL_ERROR',
        },
      }),
    );
    expect(logged).toEqual([expect.objectContaining({ reason: 'BACKEND_CHAIN_UNAVAILABLE' })]);
    expect(JSON.stringify(logged)).not.toContain('s3cret');
  });

  it('that quotes the contract of an application has decided, whatever the contract says', async () => {
    const reason = 'authorization backend unavailable';
    respond = answerJson({ isAllowed: false, gatewayAppId: '0x77', reason });
    expect(await getAppKey(named('tdx'))).toMatchObject({ body: { code: 'MEASUREMENT_NOT_FOUND' } });
    const reverted = 'execution reverted (action="call", code=CALL_EXCEPTION, version=6.13.4)';
    respond = answerJson({ isAllowed: false, gatewayAppId: '', reason: reverted });
    expect(await getAppKey(named('tdx'))).toMatchObject({ body: { code: 'MEASUREMENT_NOT_FOUND' } });
  });

  it.each([
    ['an error status', answerJson({ isAllowed: true, gatewayAppId: '', reason: '' }, 500)],
    [
      'a redirect',
      (_: IncomingMessage, response: ServerResponse) => void response.writeHead(307, { Location: '/elsewhere' }).end(),
    ],
    ['no JSON', (_: IncomingMessage, response: ServerResponse) => void response.end('isAllowed: true')],
    ['a missing key', answerJson({ isAllowed: true, gatewayAppId: '' })],
    ['a text for a truth value', answerJson({ ...ALLOWED, isAllowed: 'true' })],
    [
      'an endless answer',
      (_: IncomingMessage, response: ServerResponse) =>
        void response.write(`{"isAllowed":true,"gatewayAppId":"","reason":"${'x'.repeat(128 * 1024)}`),
    ],
    ['a broken connection', (request: IncomingMessage) => void request.socket.destroy()],
  ])('releases nothing on %s, and the caller learns nothing', async (_name, bad) => {
    respond = bad;
    expect(await getAppKey(named('tdx'))).toEqual({
      status: expect.toBeOneOf([400, 503]),
      body: { error: 'internal error', code: 'INTERNAL_ERROR' },
    });
  });

  it.each([
    ['tokenAudiences', null],
    ['tokenAudiences', ['*']],
    ['identityNames', 'db'],
    ['requireSessionBinding', 'yes'],
  ])('releases nothing with %s of %j, and the caller learns only the field', async (field, value) => {
    respond = answerJson({ ...ALLOWED, [field]: value });
    expect(await getAppKey(named('tdx'))).toEqual({
      status: 400,
      body: {
        error: `App not allowed: the policy has a malformed ${field}; see the log of the KMS`,
        code: 'INTERNAL_ERROR',
      },
    });
  });

  it('is what hands over the root keys: to whom it lists as a KMS, as the existing KMS does', async () => {
    await kms.openWindow();
    const client = new TlsClient(kms.port, recordedClient());
    const answer = await client.call('GetKmsKey', {});
    client.close();
    expect(answer.status).toBe(200);
    expect(answer.json()).toEqual(JSON.parse(vectorText('kms/get-kms-key.json')));
    expect(received.map(({ path }) => path)).toEqual(['/bootAuth/kms']);
  });

  it('describes itself in GetMeta, which fails without it', async () => {
    respond = answerJson({ gatewayAppId: '' });
    const client = new TlsClient(kms.port);
    expect((await client.call('GetMeta')).json()).toMatchObject({ code: 'INTERNAL_ERROR' });
    received.length = 0;
    respond = answerJson({
      status: 'ok',
      kmsContractAddr: '0xab',
      gatewayAppId: '0x77',
      chainId: 8453,
      appImplementation: '0xcd',
      extra: 1,
    });
    const meta = await client.call('GetMeta');
    expect(meta.json()).toMatchObject({
      is_dev: false,
      gateway_app_id: '0x77',
      kms_contract_address: '0xab',
      chain_id: 8453,
      app_auth_implementation: '0xcd',
    });
    expect(received[0]).toMatchObject({ method: 'GET', path: '/', body: '' });
    client.close();
  });
});
