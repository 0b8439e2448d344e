import { mkdtempSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import { createKmsPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { completedConfig } from '../../support/kms/completed-config.ts';
import { attestedClient, clock, configOf, createWorkspace, machineOf, testApp } from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

/** Number of requests to the policy service, by path. */
const asked = new Map<string, number>();
const total = (): number => [...asked.values()].reduce((sum, count) => sum + count, 0);
let isAllowed = true;
/** The next answers wait for this promise; null for none. */
let held: Promise<void> | null = null;
let backend: Server;
let kms: KmsApp;
let port: number;

beforeAll(async () => {
  backend = createServer((request, response) => {
    asked.set(request.url ?? '', (asked.get(request.url ?? '') ?? 0) + 1);
    request.resume();
    const about = { status: 'ok', kmsContractAddr: '', gatewayAppId: '', chainId: 1, appImplementation: '' };
    const answer = (): void => void response.end(JSON.stringify({ ...about, isAllowed, reason: 'withdrawn' }));
    if (held === null) answer();
    else void held.then(answer);
  });
  await new Promise<void>((resolve) => backend.listen(0, '127.0.0.1', resolve));
  const url = `http://127.0.0.1:${(backend.address() as AddressInfo).port}`;
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  kms = createRootedKms(configOf(createWorkspace(), { auth_api: { type: 'webhook', webhook: { url } }, onboard }), {
    clock,
  });
  await kms.start();
  port = portOf(kms);
});

afterAll(async () => {
  await kms.stop(500);
  backend.closeAllConnections();
  backend.close();
});

describe('the policy service behind a KMS', () => {
  it('hears little of two hundred anonymous calls', async () => {
    asked.clear();
    const client = new TlsClient(port);
    const began = performance.now();
    for (let call = 0; call < 200; call++) {
      const [method, message] = (
        [
          ['GetMeta', {}],
          ['GetTempCaCert', {}],
          ['GetAppEnvEncryptPubKey', { app_id: 'ab'.repeat(20) }],
        ] as const
      )[call % 3] ?? ['GetMeta', {}];
      expect((await client.call(method, message)).status).toBe(200);
    }
    client.close();
    // At most one request about the policy itself and one about this KMS for every started second.
    expect(total()).toBeLessThanOrEqual(2 * Math.ceil(1 + (performance.now() - began) / 1000));
  });

  it('is asked anew for every release, and obeyed at once', async () => {
    const client = await attestedClient(port, machineOf(testApp('app')));
    expect((await client.call('GetKey', { name: 'n' })).status).toBe(200);
    asked.clear();
    expect((await client.call('GetKey', { name: 'n' })).status).toBe(200);
    expect(Object.fromEntries(asked)).toEqual({ '/bootAuth/kms': 1, '/bootAuth/app': 1 });
    isAllowed = false;
    expect((await client.call('GetKey', { name: 'n' })).status).toBe(400);
    isAllowed = true;
    client.close();
  });
});

describe('a release that waits for the policy service', () => {
  it('is not ended by others who leave, and ends at its own deadline', async () => {
    const machine = machineOf(testApp('app'));
    const [leaving, patient, hurried] = [
      await attestedClient(port, machine),
      await attestedClient(port, machine),
      await attestedClient(port, machine),
    ];
    // Evidence is verified before the policy service stops answering.
    for (const client of [leaving, patient, hurried])
      expect((await client.call('GetKey', { name: 'n' })).status).toBe(200);
    let release = (): void => undefined;
    held = new Promise((resolve) => {
      release = resolve;
    });
    asked.clear();
    const left = leaving.call('GetKey', { name: 'n' }).catch(() => 'gone');
    while (total() === 0) await new Promise((resolve) => setTimeout(resolve, 2));
    const waiting = patient.call('GetKey', { name: 'n' });
    const late = await hurried.send('POST', '/dstack.kms.v1.KMS/GetKey', '{"name":"n"}', {
      'Content-Type': 'application/json',
      'Connect-Timeout-Ms': '50',
    });
    expect(late.json()).toMatchObject({ code: 'deadline_exceeded' });
    leaving.close();
    expect(await left).toBe('gone');
    held = null;
    release();
    expect((await waiting).status).toBe(200);
    patient.close();
    hurried.close();
  });
});

describe('at start', () => {
  const said: string[] = [];
  const write = (_fields: object, message: string): void => void said.push(message);
  const start = (authApi: object) => {
    said.length = 0;
    const policy = createKmsPolicy(completedConfig({ core: { auth_api: authApi } }, 'test'), '1', {
      info: write,
      warn: write,
      error: write,
    });
    policy.close();
    return policy;
  };

  it('a policy file that is not there is said, and its changes from then on, also when nobody asks for keys', () => {
    const path = join(mkdtempSync(join(tmpdir(), 'policy-')), 'policy.json');
    const policy = start({ type: 'file', file: { path } });
    expect(said.splice(0)).toEqual(['the policy file cannot be used: what depends on it is refused']);
    writeFileSync(path, JSON.stringify({ osImages: ['05'.repeat(32)] }));
    policy.reload();
    expect(said).toEqual(['the policy file has changed', 'the policy file can be used again']);
  });
});
