// A server that has only a KMS's TLS key and certificate hands out keys of its own choice.
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { KMS } from '../../gen/dstack/kms/v1/kms_pb.ts';
import { STRICT_POLICY } from '../../src/attestation/appraisal/policy.ts';
import * as anchors from '../../src/client/kms-anchors.ts';
import { createKmsClient, type KmsClient, type KmsClientOptions } from '../../src/client/kms-client.ts';
import { openPinnedKms } from '../../src/client/pinned-kms.ts';
import { readRootPin } from '../../src/client/root-pin.ts';
import { proveWith } from '../../src/client/prove.ts';
import { proofKeyOf } from '../../src/lib/crypto/key-proof.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { caName } from '../../src/lib/x509/root-list.ts';
import { attestedClient, clock, machineOf, type TestApp, testApp } from '../support/development-kms.ts';
import { type Json, startImpostor, withoutList } from '../support/kms/impostor.ts';
import { Replica, stopAll } from '../support/kms/replica.ts';
import { verifier } from '../support/kms/rotation.ts';

const [APP, OTHER] = [testApp('signed keys'), testApp('of the thief')];
const NOT_TRUSTED = { code: 'KMS_NOT_TRUSTED' };

let [kms, foreign] = [] as unknown as [Replica, Replica];
beforeAll(async () => {
  [kms, foreign] = [await Replica.bootstrap([APP, OTHER]), await Replica.bootstrap([APP])];
});
afterAll(stopAll);

const caOf = (of: Replica): string => readFileSync(of.path('keys/root-ca.crt'), 'utf8');
const signerOf = async (of: Replica): Promise<Uint8Array> => Buffer.from((await of.newest()).k256_pubkey, 'hex');

function clientOf(url: string, more: Partial<KmsClientOptions> = {}, of = kms): KmsClient {
  const trust = { rootPem: null, rootSpki: readRootPin(caOf(of)), insecureAllowUnattestedKms: false };
  const common = { url, evidence: machineOf(APP), verifier, appraisal: STRICT_POLICY, clock, random: randomBytes };
  return createKmsClient({ ...common, ...trust, bindSession: false, ...more });
}

async function responseOf({ port }: Replica, method: string, body: Json, app: TestApp = APP): Promise<Json> {
  const client = await attestedClient(port, machineOf(app));
  return (await client.call(method, body).finally(() => client.close())).json();
}
const keysOf = (of: Replica, app = APP): Promise<Json> => responseOf(of, 'GetAppKey', { api_version: 1 }, app);

it.each([
  ['lists its roots', () => startImpostor(kms), false],
  ['lists no roots, and the agent knows its root', () => startImpostor(kms, withoutList(kms)), true],
])('takes only keys that the root has signed for it, where the certificate %s', async (_, start, knowsRoot) => {
  const [impostor, genuine] = [await start(), await keysOf(kms)];
  const client = clientOf(impostor.url, knowsRoot ? { rootSigner: () => signerOf(kms) } : {});
  impostor.forge = { GetAppKey: () => genuine };
  expect(hex((await client.getAppKey('')).k256Key)).toBe(genuine['k256_key']);
  for (const [name, forged] of Object.entries({
    'another key': { ...genuine, k256_key: hex(randomBytes(32)) },
    'no valid key': { ...genuine, k256_key: '00'.repeat(32) },
    'another application': await keysOf(kms, OTHER),
    'another root': { ...(await keysOf(foreign)), ca_cert: genuine['ca_cert'] },
    'another app epoch': { ...genuine, app_epoch: 1 },
    'another root epoch': { ...genuine, k256_key: hex(randomBytes(32)), root_epoch: 1 },
  })) {
    impostor.forge = { GetAppKey: () => forged };
    await expect(client.getAppKey(''), name).rejects.toMatchObject(NOT_TRUSTED);
  }
});

it('takes the keys of a KMS without a list, and asks it for no proof', async () => {
  const [impostor, genuine] = [await startImpostor(kms, withoutList(kms)), await keysOf(kms)];
  impostor.forge = { GetAppKey: () => genuine };
  expect(hex((await clientOf(impostor.url).getAppKey('')).k256Key)).toBe(genuine['k256_key']);
});

it('takes keys on a proven session where it cannot check their signature', async () => {
  const verify = vi.fn(verifier.verify);
  vi.spyOn(anchors, 'areSignedKeys').mockReturnValueOnce(false);
  const keys = await clientOf(kms.url, { verifier: { verify } }).getAppKey('');
  expect(hex(keys.k256Key)).toBe((await keysOf(kms))['k256_key']);
  // It has verified the certificate of each connection, and the evidence of the second session.
  expect(verify).toHaveBeenCalledTimes(3);
});

it('needs no session evidence for the keys of any epoch, and takes no key of a leaked root for the pinned one', async () => {
  const [own, verify] = [await Replica.bootstrap([APP]), vi.fn(verifier.verify)];
  const earlier = await keysOf(own);
  const next = await own.newest('CreateRootEpoch', { leaked: true });
  await own.owner.register(next);
  await own.owner.activate(next);
  await expect.poll(async () => (await own.newest()).state).toBe('current');
  own.setAppEpoch(APP, 1);
  await expect.poll(async () => (await own.key(APP)).appEpoch).toBe(1);
  const client = clientOf(own.url, { verifier: { verify }, rootSpki: Buffer.from(next.ca_pubkey, 'hex') });
  const current = await client.getAppKey('');
  expect(current).toMatchObject({ rootEpoch: 1, appEpoch: 1 });
  const prove = proveWith(() => proofKeyOf(current.k256Key, { rootEpoch: 1, appEpoch: 1 }));
  const running = machineOf(APP);
  await running.emitEvent?.('system-ready', new Uint8Array());
  const rootSpki = Buffer.from(next.ca_pubkey, 'hex');
  const first = await clientOf(own.url, { verifier: { verify }, rootSpki, prove, evidence: running }).getAppKey('', {
    rootEpoch: 0,
    appEpoch: 0,
  });
  expect(hex(first.k256Key)).toBe(earlier['k256_key']);
  expect(verify).toHaveBeenCalledTimes(2);

  const root = {
    signer: Buffer.from((await own.epochs()).epochs[0]?.k256_pubkey ?? '', 'hex'),
    ca: caName(readRootPin(String(earlier['ca_cert']))),
  };
  const evidence = await machineOf(APP).attest(new Uint8Array(64));
  const areSigned = (caCert: string): boolean => anchors.areSignedKeys({ ...first, caCert }, root, evidence, '');
  expect([String(earlier['ca_cert']), current.caCert].map(areSigned)).toEqual([true, false]);
});

it('a command that knows the roots learns no other app epoch behind a certificate that lists no roots', async () => {
  const impostor = await startImpostor(kms, withoutList(kms));
  const { call } = await openPinnedKms(impostor.url, readRootPin(caOf(kms)), false, [await signerOf(kms)]);
  const ask = () => call(KMS.method.getSealedEnvPubKey, { appId: APP.appId });
  await ask();
  impostor.forge = { GetSealedEnvPubKey: (genuine) => ({ ...genuine, app_epoch: 7 }) };
  await expect(ask()).rejects.toMatchObject(NOT_TRUSTED);
});
