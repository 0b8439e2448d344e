import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { exportAudit, tailAudit } from '../../../src/cli/audit/releases.ts';
import { verifyAudit } from '../../../src/cli/audit/verify.ts';
import { DstackKms } from '../../../src/client/index.ts';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { p256KeyFromPem } from '../../../src/lib/crypto/p256-pem.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { certifiedRootKeys, storedKeySet } from '../../../src/kms/roots/generate-keys.ts';
import { SYSTEM_TIMING } from '../../../src/lib/async/timing.ts';
import {
  attestedClient,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  machineOf,
  NOW,
  type Workspace,
} from '../../support/development-kms.ts';
import { keyDirectory } from '../../support/key-directory.ts';
import { openWindow } from '../../support/kms/admin-client.ts';
import { post } from '../../support/kms/onboard-client.ts';
import { keys as vectorKeys } from '../../support/kms/root-keys.ts';
import { PolicyService } from '../../support/policy-service.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';

/** Roots, application and keys of spec/key-release.md section 8. */
const ROOTS = [
  vectorKeys,
  { rootCaKey: new P256Key(Buffer.alloc(32, 0x22)), k256: new K256Key(Buffer.alloc(32, 0x44)) },
];
const HASHES = [
  'a9a20bf08b4f7396f7b643a8c4af44f7a393810f41924e934d48e548b32f3d48',
  '42080eeebee989797b1332934fa7fdf5dbe4002b427b9c90953f70b0890ce1b3',
] as const;
const KEYS = {
  'root 0, app 0': {
    disk_crypt_key: '1fef665a1667042d9d3e16305ac19dff2082d4fa6b0d27505bb9e6b7379bb58d',
    k256_key: '886c2788dd4da286d0608e73f6b5aa7a245095f790b9a862afcdc979b85d8093',
    sealed_env_key: '533c86d264e22326e86440d57c5798cd642912731fd7ab7f8c2e21e66665b839',
  },
  'root 0, app 1': {
    disk_crypt_key: '8ff9083d92f11b5bf5d0451cc20215d3c1a4a3eaf76893f5677c1a9c6a59a657',
    k256_key: '04e60c3e386fa99e736a1750ecf60a1d1fd16e88a36446960c9ecdcad00247f0',
    sealed_env_key: '152f84cbfa69e39b7b11bfeab4391afe6c02108bb8902ab150a079125945b689',
  },
  'root 1, app 1': {
    disk_crypt_key: '00dab3e1f9e14dfc384fd2e6d24ae21508463984943c3fef37352aede9347ded',
    k256_key: '3cb575a0c0f067e54fcc67813b37ffb417292ec7cb4d28cc584b15adbe46615a',
    sealed_env_key: '3969a7f542a15a25b39ba006bb271ebefe0c53dd1b27b9c01b6e8bb8099baa47',
  },
};
const app = { appId: Buffer.alloc(20, 0x11), composeHash: Buffer.alloc(32, 0x22) };
const machine = machineOf(app, {
  app: { ...app, instanceId: Buffer.alloc(20, 0x33), keyProvider: null, storageFs: '' },
});

const service = new PolicyService();
let workspace: Workspace;
const apps: KmsApp[] = [];
let core: Record<string, unknown>;

beforeAll(async () => {
  core = { auth_api: { type: 'webhook', webhook: { url: await service.start() } }, image: { verify: false } };
  workspace = await rotated();
});

/** A key directory with both roots. */
async function rotated(): Promise<Workspace> {
  const made = createWorkspace();
  const [first, second] = ROOTS.map((root) => certifiedRootKeys({ ...vectorKeys, ...root }, NOW));
  if (first === undefined || second === undefined) throw new Error('there are two');
  const options = { domain: 'localhost', evidence: null, info: null, earlier: [first], now: NOW };
  const store = keyDirectory(made.keys);
  await store.create(await storedKeySet(second, options));
  await store.close();
  return made;
}

function activate(rootEpoch: 0 | 1): void {
  Object.assign(service, { rootEpoch, rootEpochHash: HASHES[rootEpoch], appEpoch: rootEpoch, status: null });
}

afterAll(async () => {
  await Promise.all(apps.map((kms) => kms.stop(500)));
  service.stop();
});

async function start(at = workspace, more: object = {}): Promise<KmsApp> {
  const kms = createKmsApp(configOf(at, { ...core, ...more }), { clock });
  apps.push(kms);
  await kms.start();
  return kms;
}

async function getAppKey(kms: KmsApp, message: object = {}): Promise<Record<string, unknown>> {
  const client = await attestedClient(portOf(kms), machine);
  const answer = (await client.call('GetAppKey', { api_version: 1, ...message })).json();
  client.close();
  return answer;
}

async function callAnonymously(kms: KmsApp, method: string, message: object = {}): Promise<Record<string, unknown>> {
  const client = new TlsClient(portOf(kms));
  const answer = (await client.call(method, message)).json();
  client.close();
  return answer;
}

const rootIn = (answer: Record<string, unknown>): string =>
  hex(new X509Certificate(String(answer['ca_cert'])).publicKey.export({ type: 'spki', format: 'der' }));

it('applications get the current keys of rotated ones, earlier ones on request, and none of the future', async () => {
  Object.assign(service, { rootEpochHash: HASHES[0], nextRootEpochHash: HASHES[1], appEpoch: 1 });
  const kms = await start();
  const current = await getAppKey(kms);
  expect(current).toMatchObject({ ...KEYS['root 0, app 1'], root_epoch: 0, app_epoch: 1 });
  expect(rootIn(current)).toBe(hex(vectorKeys.rootCaKey.spki));
  expect(await getAppKey(kms, { app_epoch: 0 })).toMatchObject({ ...KEYS['root 0, app 0'], app_epoch: 0 });
  expect(service.take().at(-1)?.body).toMatchObject({ operation: 'app_get_key', requestedAppEpoch: 0 });
  expect(await getAppKey(kms, { root_epoch: 1 })).toMatchObject({
    error: expect.stringContaining('root epoch 1 is not active; the current one is 0'),
  });
  expect(await getAppKey(kms, { app_epoch: 2 })).toMatchObject({
    error: expect.stringContaining('requested app epoch is not active'),
  });

  const client = await attestedClient(portOf(kms), machine);
  // The governance makes the second root the current one.
  Object.assign(service, { rootEpoch: 1, rootEpochHash: HASHES[1], nextRootEpochHash: null });
  const later = (await client.call('GetAppKey', { api_version: 1 })).json();
  client.close();
  expect(later).toMatchObject({ ...KEYS['root 1, app 1'], root_epoch: 1, app_epoch: 1 });
  expect(rootIn(later)).toBe(hex(ROOTS[1]?.rootCaKey.spki ?? new Uint8Array()));
  const old = await getAppKey(kms, { root_epoch: 0, app_epoch: 0 });
  expect(old).toMatchObject({ ...KEYS['root 0, app 0'], root_epoch: 0 });
  expect(rootIn(old)).toBe(hex(vectorKeys.rootCaKey.spki));
});

it('another KMS that joins has the keys of all epochs', async () => {
  Object.assign(service, { rootEpoch: 1, rootEpochHash: HASHES[1], appEpoch: 1 });
  await Promise.all(apps.splice(0).map((kms) => kms.stop(500)));
  const source = await start();
  await openWindow(workspace);
  const replica = createWorkspace();
  const joining = await start(replica);
  const answer = await post(portOf(joining), 'Onboard', {
    source_url: `https://localhost:${portOf(source)}`,
    domain: 'localhost',
    expected_k256_pubkey: hex(vectorKeys.k256.publicKey),
  });
  expect(answer).toMatchObject({ status: 200 });
  const stored = (name: string): Buffer => readFileSync(join(replica.keys, name));
  expect(stored('root-epoch').toString()).toBe('1');
  expect(hex(stored('root-k256.key'))).toBe('44'.repeat(32));
  expect(hex(stored('epochs/0/root-k256.key'))).toBe(hex(vectorKeys.k256.scalar));
  expect(p256KeyFromPem(stored('epochs/0/root-ca.key').toString()).spki).toEqual(vectorKeys.rootCaKey.spki);
  await joining.stop(500);
  expect(await getAppKey(await start(replica))).toMatchObject(KEYS['root 1, app 1']);
});

it('a retired root signs no public keys, also where the KMS does not ask about itself', async () => {
  activate(0);
  const [at, more, id] = [await rotated(), { insecure_skip_self_authorization: true }, { app_id: hex(app.appId) }];
  const kms = await start(at, more);
  activate(1);
  expect(await callAnonymously(kms, 'GetSealedEnvPubKey', id)).toMatchObject({ root_epoch: 1 });
});

it('a KMS with rotated roots waits for its policy service, and can be stopped meanwhile', async () => {
  service.status = 503;
  const config = configOf(await rotated(), core);
  const stop = async (ms: number, signal?: AbortSignal): Promise<void> => {
    await Promise.all([SYSTEM_TIMING.sleep(ms, signal), stopped.stop(0)]);
  };
  const stopped = createKmsApp(config, { clock, timing: { ...SYSTEM_TIMING, sleep: stop } });
  await expect(stopped.start()).rejects.toMatchObject({ name: 'AbortError' });
  await stopped.ended;
  const kms = createKmsApp(config, { clock, timing: { ...SYSTEM_TIMING, sleep: async () => activate(1) } });
  apps.push(kms);
  await kms.start();
  expect(await getAppKey(kms)).toMatchObject(KEYS['root 1, app 1']);
});

it('the audit commands read the logs of all roots, and each is whole', async () => {
  const at = await rotated();
  const meta = (epoch: number): string => join(at.keys, `meta-${epoch}.json`);
  for (const epoch of [0, 1] as const) {
    activate(epoch);
    const kms = await start(at);
    await getAppKey(kms);
    writeFileSync(meta(epoch), JSON.stringify(await callAnonymously(kms, 'GetMeta')));
    await kms.stop(500);
  }
  const directory = join(at.keys, 'audit');
  const lines: string[] = [];
  const out = (line: string): void => void lines.push(line);
  const output = { out, err: out, write: () => undefined, isTerminal: false };
  const epochs = (): unknown[] =>
    lines.splice(0).map((line) => (JSON.parse(line) as { rootEpoch?: number }).rootEpoch ?? 0);
  await exportAudit(directory, {}, output);
  expect(epochs()).toEqual([0, 1]);
  await tailAudit(directory, { lines: '1', follow: false, json: true }, output);
  expect(epochs()).toEqual([1]);
  const [first = '', second = ''] = ROOTS.map(({ k256 }) => hex(k256.publicKey));
  const verify = (root: string[], checkpoint: string[]): Promise<number> =>
    verifyAudit(directory, { root, checkpoint, partial: false, json: false }, output);
  expect(await verify([], [meta(1)]), lines.join('\n')).toBe(0);
  expect(await verify([first, second], [meta(0), meta(1)])).toBe(0);
  expect(await verify([second, second], [])).toBe(1);
  expect(await verify([], [meta(0)])).toBe(1);
  expect(await verify([second], [])).toBe(2);
});

it('a named key says which epochs it is of, and earlier ones give the earlier key', async () => {
  const at = await rotated();
  const getKey = async (kms: KmsApp, epochs: object = {}): Promise<Record<string, unknown>> => {
    const client = await attestedClient(portOf(kms), machine);
    const answer = (await client.call('GetKey', { name: 'wallet', ...epochs })).json();
    client.close();
    return answer;
  };
  activate(0);
  const before = await start(at);
  const first = await getKey(before);
  expect(Object.keys(first)).toEqual(['key']);
  await before.stop(500);
  activate(1);
  const kms = await start(at);
  expect(await getKey(kms)).toEqual({
    key: expect.not.stringMatching(String(first['key'])),
    root_epoch: 1,
    app_epoch: 1,
  });
  expect(await getKey(kms, { root_epoch: 0, app_epoch: 0 })).toEqual(first);
  expect(service.take().at(-1)?.body).toMatchObject({ requestedRootEpoch: 0, requestedAppEpoch: 0 });
  expect(await getKey(kms, { app_epoch: 2 })).toMatchObject({ code: 'INVALID_ARGUMENT' });
});

it('a client that pins the current root gets the keys of an earlier one, and keeps its pin', async () => {
  activate(1);
  const kms = await start(await rotated(), { attest_rpc_cert: false });
  const root = rootIn(await getAppKey(kms));
  const client = new DstackKms({
    urls: [`https://localhost:${portOf(kms)}`],
    root,
    insecureAllowUnattestedKms: true,
    attest: async (reportData) => encodeAttestation(await machine.attest(reportData)),
  });
  const keys = JSON.parse(await client.getAppKeys({ rootEpoch: 0 })) as Record<string, unknown>;
  expect(keys).toMatchObject({ k256_key: KEYS['root 0, app 1'].k256_key, key_provider: { Kms: { app_epoch: 1 } } });
  expect(rootIn(keys)).toBe(root);
  expect(await client.getKeyWithEpochs('wallet', { appEpoch: 0 })).toMatchObject({ rootEpoch: 1, appEpoch: 0 });
  expect(await client.getKeyWithEpochs('wallet', Object.create({ root_epoch: 0 }))).toHaveProperty('root_epoch', 0);
  const loosely = (...args: unknown[]) => Reflect.apply(client.getKey, client, args);
  for (const misplaced of [[0], [0, 0], ['', undefined, { rootEpoch: 0 }], [Promise.resolve({ rootEpoch: 0 })]])
    await expect(loosely('wallet', ...misplaced)).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
  await expect(Promise.all(['wallet'].map(loosely))).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
});

it('a policy file selects root and application epochs as a policy service does', async () => {
  const at = await rotated();
  const path = join(at.directory, 'epochs.json');
  const rootEpochs = ROOTS.map(({ rootCaKey, k256 }) => ({
    caPubkey: `0x${hex(rootCaKey.spki)}`,
    k256Pubkey: hex(k256.publicKey),
  }));
  const entries = {
    [hex(app.appId)]: { composeHashes: [hex(app.composeHash)], allowAnyDevice: true, currentAppEpoch: 1 },
  };
  const policy = { osImages: [hex(IMAGE)], apps: entries, rootEpochs, currentRootEpoch: 1 };
  writeFileSync(path, JSON.stringify(policy));
  const kms = await start(at, { auth_api: { type: 'file', file: { path } }, insecure_skip_self_authorization: true });
  expect(await getAppKey(kms)).toMatchObject({ ...KEYS['root 1, app 1'], root_epoch: 1, app_epoch: 1 });
  expect(await getAppKey(kms, { root_epoch: 0, app_epoch: 0 })).toMatchObject(KEYS['root 0, app 0']);
  expect(await getAppKey(kms, { app_epoch: 2 })).toMatchObject({ error: expect.stringContaining('not active') });
  expect(await callAnonymously(kms, 'GetSealedEnvPubKey', { app_id: hex(app.appId) })).toMatchObject({
    root_epoch: 1,
    app_epoch: 1,
  });

  writeFileSync(path, JSON.stringify({ ...policy, rootEpochs: rootEpochs.toReversed() }, null, 1));
  expect(await getAppKey(kms)).toMatchObject({ code: 'INTERNAL_ERROR' });
});
