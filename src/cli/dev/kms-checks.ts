import { hkdfSync } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { decodeText } from '../../lib/encoding/text.ts';
import type { System } from './bring-up.ts';
import {
  type Checks,
  expectConnectRefusal,
  expectEqual,
  expectPrpcRefusal,
  expectTrue,
  type Keep,
  success,
} from './checks.ts';
import { type Client, tlsClient, unixClient } from './http.ts';
import { OTHER_APPS } from './clients.ts';

const NAME = 'my-api-key';
const CONNECT_GET_KEY = '/dstack.kms.v1.KMS/GetKey';

/** Checks every documented call of the KMS, its four refusals, and that it derives the same keys as the guest agent. */
export function kmsChecks(system: System, keep: Keep): Checks {
  const { kmsUrl, kmsCa, clients } = system;
  const anonymous = keep(tlsClient(kmsUrl, kmsCa, null));
  const app = keep(tlsClient(kmsUrl, kmsCa, clients.app));
  const other = keep(tlsClient(kmsUrl, kmsCa, clients.otherApp));
  const unlisted = keep(tlsClient(kmsUrl, kmsCa, clients.unlisted));
  const declared = keep(tlsClient(kmsUrl, kmsCa, clients.declared));
  const agent = keep(unixClient(system.agentSocket));
  return {
    'KMS /health and /metrics': () => healthAndMetrics(anonymous),
    'KMS GetMeta, GetTempCaCert, GetAppEnvEncryptPubKey without a certificate': () => anonymousCalls(anonymous, system),
    'KMS GetAppKey over RA-TLS': () => appKey(app),
    [`KMS GetKey("${NAME}") = guest agent GetKey(path) = formula`]: () => sameKey(app, agent, system),
    'another application gets another key': () => otherKey(app, other),
    'GetKey as raw bytes, by its aliases, over Connect': () => keyForms(app),
    'names that are none are INVALID_ARGUMENT': () => badNames(app),
    'UNAUTHORIZED without evidence': () => refused(anonymous, NAME, 'unauthenticated', 'UNAUTHORIZED'),
    'MEASUREMENT_NOT_FOUND for genuine evidence the policy does not list': () =>
      refused(unlisted, NAME, 'permission_denied', 'MEASUREMENT_NOT_FOUND'),
    ...(system.chainUrl === undefined && {
      'KEY_NOT_FOUND for an undeclared name': () => undeclared(declared),
      'INTERNAL_ERROR for an application whose policy entry is malformed, and nobody else': () =>
        mistypedEntry(app, other, system),
      'keys while somebody writes the policy': () => withPolicy(system.policyFile, '{', () => namedKey(app)),
    }),
    'no Onboard route after Finish': async () =>
      expectEqual((await anonymous.get('/finish')).status, 404, 'GET /finish'),
  };
}

async function healthAndMetrics(client: Client): Promise<void> {
  expectEqual((await client.get('/health')).text, 'OK', '/health');
  const { text } = await client.get('/metrics');
  expectTrue(text.includes('dstack_kms_attestation_requests_total'), '/metrics has no request counter');
}

async function anonymousCalls(client: Client, { appId }: System): Promise<void> {
  const meta = success(await client.post('/prpc/GetMeta?json', {}));
  expectEqual(meta['is_dev'], false, 'is_dev');
  const tempCa = success(await client.post('/prpc/KMS.GetTempCaCert?json', {}));
  expectTrue(String(tempCa['temp_ca_key']).includes('PRIVATE KEY'), 'no temp CA key');
  const key = success(await client.post('/prpc/GetAppEnvEncryptPubKey?json', { app_id: appId }));
  expectEqual(String(key['public_key']).length, 64, 'length of public_key');
}

async function appKey(client: Client): Promise<void> {
  const keys = success(await client.post('/prpc/GetAppKey?json', { api_version: 1, vm_config: '' }));
  for (const field of ['disk_crypt_key', 'env_crypt_key', 'k256_key'])
    expectEqual(String(keys[field]).length, 64, `length of ${field}`);
}

async function namedKey(client: Client, name = NAME): Promise<string> {
  return String(success(await client.post('/prpc/GetKey?json', { name }))['key']);
}

/** HKDF-SHA256, salt RATLS: root → application key (app id ‖ "app-key") → named key (spec/api.md section 2.1). */
function formula(rootK256: Buffer, appId: string): string {
  const derive = (secret: Buffer, info: Buffer): Buffer => Buffer.from(hkdfSync('sha256', secret, 'RATLS', info, 32));
  const applicationKey = derive(rootK256, Buffer.concat([Buffer.from(appId, 'hex'), Buffer.from('app-key')]));
  return derive(applicationKey, Buffer.from(NAME)).toString('hex');
}

async function sameKey(kms: Client, agent: Client, { kmsKeys, appId }: System): Promise<void> {
  const fromKms = await namedKey(kms);
  expectEqual(success(await agent.post('/GetKey', { path: NAME }))['key'], fromKms, 'GetKey(path) of the guest agent');
  expectEqual(formula(readFileSync(join(kmsKeys, 'root-k256.key')), appId), fromKms, 'the formula');
}

async function otherKey(app: Client, other: Client): Promise<void> {
  const differs = (await namedKey(app)) !== (await namedKey(other));
  expectTrue(differs, `application ${OTHER_APPS.otherApp.appId} got the same key`);
}

async function keyForms(client: Client): Promise<void> {
  const key = await namedKey(client);
  const raw = await client.post('/prpc/getKey?json', { name: NAME }, { accept: 'application/octet-stream' });
  expectEqual(raw.bytes.toString('hex'), key, 'raw bytes');
  expectEqual(success(await client.post('/prpc/KMS.getKey?json', { name: NAME }))['key'], key, 'alias KMS.getKey');
  const connect = success(await client.post(CONNECT_GET_KEY, { name: NAME }));
  expectEqual(Buffer.from(String(connect['key']), 'base64').toString('hex'), key, 'over Connect');
}

async function badNames(client: Client): Promise<void> {
  for (const name of ['', 'a\u0000b', 'x'.repeat(257)]) {
    expectPrpcRefusal(await client.post('/prpc/GetKey?json', { name }), 'INVALID_ARGUMENT');
  }
}

async function refused(client: Client, name: string, connectCode: string, code: string): Promise<void> {
  expectPrpcRefusal(await client.post('/prpc/GetKey?json', { name }), code);
  expectConnectRefusal(await client.post(CONNECT_GET_KEY, { name }), connectCode, code);
}

async function undeclared(client: Client): Promise<void> {
  expectEqual((await namedKey(client, 'declared-key')).length, 64, 'length of the declared key');
  await refused(client, 'another-key', 'not_found', 'KEY_NOT_FOUND');
}

async function mistypedEntry(client: Client, other: Client, { appId, policyFile }: System): Promise<void> {
  const policy = JSON.parse(decodeText(readFileSync(policyFile))) as { readonly apps: object };
  const mistyped = { ...policy, apps: { ...policy.apps, [appId]: { composeHashes: ['mistyped'] } } };
  await withPolicy(policyFile, JSON.stringify(mistyped), async () => {
    await refused(client, NAME, 'internal', 'INTERNAL_ERROR');
    const { text } = await client.post('/prpc/GetKey?json', { name: NAME });
    if (text.includes(policyFile)) throw new Error('the refusal tells the caller a path of the KMS');
    await namedKey(other);
  });
  await namedKey(client);
}

/** Runs `work` while the policy file contains `text`. */
async function withPolicy(policyFile: string, text: string, work: () => Promise<unknown>): Promise<void> {
  const policy = readFileSync(policyFile);
  const restore = (): void => writeFileSync(policyFile, policy);
  // Ctrl-C must not cost the user an edited policy.
  process.once('exit', restore);
  writeFileSync(policyFile, text);
  try {
    await work();
  } finally {
    process.off('exit', restore);
    restore();
  }
}
