import { X509Certificate } from 'node:crypto';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.ts';
import { rootEpochHash } from '../../../src/kms/keys/keyring.ts';
import { attestedClient, clock, configOf, createWorkspace, machineOf, testApp } from '../../support/development-kms.ts';
import { PolicyService } from '../../support/policy-service.ts';
import { openWindow } from '../../support/kms/admin-client.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';

/** The ticket of notes/epochs.md section 10, and its hashes there. */
const TICKET = 't'.repeat(32);
const APP_HASH = '8185a84114cfd5c0fb70e2233dee133cfa6467b58537ece8b27137828baabecc';
const KMS_HASH = 'a78c8aebf7e3ba7ead22d3e9e20827a53c89af8e61115a0e8c333b9e27f632ad';

const service = new PolicyService();
const logged: string[] = [];
let kms: KmsApp;
let client: TlsClient;
let roots: string;

beforeAll(async () => {
  const url = await service.start();
  const auth_api = { type: 'webhook', webhook: { url, calls: 'authorize' } };
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  const write = (fields: object, message: string): void => void logged.push(`${message} ${JSON.stringify(fields)}`);
  const workspace = createWorkspace();
  kms = createKmsApp(configOf(workspace, { auth_api, onboard }), {
    clock,
    log: { info: write, warn: write, error: write },
  });
  await kms.start();
  expect(service.take().map(({ path, body }) => body['operation'] ?? path)).toEqual(['kms_bootstrap', '/']);
  await openWindow(workspace);
  roots = await rootsOf(portOf(kms));
  client = await attestedClientOnceRegistered();
});

afterAll(async () => {
  client.close();
  await kms.stop(500);
  service.stop();
});

beforeEach(() => {
  Object.assign(service, { rootEpoch: 0, appEpoch: 0, rootEpochHash: roots, tickets: [APP_HASH, KMS_HASH] });
  service.refusals = {};
  service.take();
  logged.length = 0;
});

/** What the operator registers after Bootstrap. */
async function rootsOf(port: number): Promise<string> {
  const anonymous = new TlsClient(port);
  const meta = (await anonymous.call('GetMeta')).json();
  anonymous.close();
  const spki = new X509Certificate(String(meta['ca_cert'])).publicKey.export({ type: 'spki', format: 'der' });
  const k256 = { publicKey: Buffer.from(String(meta['k256_pubkey']), 'hex') };
  return rootEpochHash([{ rootCaKey: { spki }, k256 }]);
}

async function attestedClientOnceRegistered(): Promise<TlsClient> {
  service.rootEpochHash = roots;
  return attestedClient(portOf(kms), machineOf(testApp('needs a ticket')));
}

const ask = async (method: string, message: object): Promise<Record<string, unknown>> =>
  (await client.call(method, message)).json();

describe('a policy service that wants launch tickets', () => {
  it.each([
    ['GetAppKey', { api_version: 1 }, '/authorizeApp', APP_HASH, { operation: 'app_get_key' }],
    ['GetKey', { name: 'a' }, '/authorizeApp', APP_HASH, { operation: 'app_get_key' }],
    ['GetKmsKey', {}, '/authorizeKms', KMS_HASH, { operation: 'kms_import_keys', requestedRootEpoch: 0 }],
  ])('lets %s have its keys for one, and sees the hash only', async (method, message, path, hash, more) => {
    expect(await ask(method, { ...message, launch_ticket: TICKET })).not.toHaveProperty('error');
    const asked = service.take();
    expect(asked.map((request) => [request.path, request.body['operation']])).toEqual([
      ['/authorizeKms', method === 'GetKmsKey' ? 'kms_export_keys' : 'kms_serve'],
      [path, more.operation],
    ]);
    expect(asked[1]?.body).toMatchObject({ ...more, launchTicketHash: hash });
    expect(JSON.stringify([asked, logged])).not.toContain(TICKET);
  });

  it('is not asked about a ticket that could be guessed', async () => {
    for (const [method, message] of [
      ['GetAppKey', { api_version: 1 }],
      ['GetKmsKey', {}],
    ] as const)
      expect(await ask(method, { ...message, launch_ticket: 't'.repeat(31) })).toMatchObject({
        code: 'INVALID_ARGUMENT',
      });
    expect(service.take().map(({ body }) => body['operation'])).toEqual(['kms_serve', 'kms_export_keys']);
  });

  it('refuses without one, and operator and caller learn why', async () => {
    expect(await ask('GetAppKey', { api_version: 1 })).toMatchObject({
      code: 'MEASUREMENT_NOT_FOUND',
      error: expect.stringMatching(
        /^App not allowed: Authorization denied: Invalid launch ticket: no launch ticket was presented/,
      ),
    });
    await expect
      .poll(() => logged.find((line) => line.startsWith('refused an application')))
      .toContain('Invalid launch ticket');
  });

  it('gets no keys released that are not the registered ones', async () => {
    service.rootEpochHash = 'ee'.repeat(32);
    expect(await ask('GetAppKey', { api_version: 1, launch_ticket: TICKET })).toMatchObject({
      code: 'INTERNAL_ERROR',
      error: expect.stringContaining('the root keys up to epoch 0 are not the registered ones'),
    });
  });
});

it('a KMS that may serve, but not export its keys, hands none over', async () => {
  service.refusals = { kms_export_keys: 'no export' };
  expect(await ask('GetKmsKey', { launch_ticket: TICKET })).toMatchObject({ code: 'INTERNAL_ERROR' });
  expect(await ask('GetKey', { name: 'a', launch_ticket: TICKET })).toEqual({ key: expect.any(String) });
});
