// The request with which upstream's VMM fetches a sealing key (spec/key-release.md section 3.2).
import { readFileSync } from 'node:fs';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { SealedEnvPubKeyRequestSchema, SealedEnvPubKeyResponseSchema } from '../../../gen/dstack/kms/v1/kms_pb.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { encodePrpcJson } from '../../../src/http/prpc/encode-json.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { EnvEncryptKeys } from '../../../src/kms/release/env-encrypt-key.ts';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.ts';
import { p256KeyFromPem } from '../../../src/lib/crypto/p256-pem.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { testApp } from '../../support/development-kms.ts';
import { rootOf } from '../../support/kms/held-roots.ts';
import { Replica, stopAll } from '../../support/kms/replica.ts';
import { TlsClient } from '../../support/tls-client.ts';

const vector = (name: string): Buffer => readFileSync(new URL(`../../vectors/kms/epochs/${name}`, import.meta.url));
const APP = testApp('seals');
const id = { app_id: hex(APP.appId) };

afterEach(stopAll);

it("gives the recorded responses of upstream's KMS, byte for byte", async () => {
  const rootCaKey = p256KeyFromPem(vector('root-ca.key').toString());
  const keyring = new Keyring([{ ...rootOf('A'), rootCaKey, k256: new K256Key(vector('root-k256.key')) }], 0);
  const lines = vector('sealed-env-pub-key.jsonl').toString().trim().split('\n');
  expect(lines).toHaveLength(6);
  for (const { request, response, status } of lines.map((line) => JSON.parse(line))) {
    const given = new EnvEncryptKeys({
      recordsOf: async () => ({ own: { appEpoch: 2 }, ofPeers: { appEpoch: 2 }, isUncompared: false }),
      self: NO_SELF_AUTHORIZATION,
      authorizer: { appEpoch: async () => 2, appRootEpoch: async () => undefined },
      keyring,
      clock: () => response.timestamp,
    }).getSealed(Buffer.from(request.app_id, 'hex'), '', 0, request.app_epoch ?? undefined);
    if (status === 200)
      expect(encodePrpcJson(SealedEnvPubKeyResponseSchema, await given)).toBe(JSON.stringify(response));
    else await expect(given).rejects.toMatchObject({ code: 'INVALID_ARGUMENT', message: response.error });
  }
});

it.each(['KMS', 'ReadOnly'])('%s serves each epoch on every protocol, but no compromised one', async (service) => {
  const port = await sparePort();
  const kms = await Replica.bootstrap([APP], { read_only: { enabled: true, address: '127.0.0.1', port } });
  kms.setAppEpoch(APP, 2);
  const client = new TlsClient(service === 'KMS' ? kms.port : port);
  onTestFinished(() => client.close());
  const path = '/prpc/GetSealedEnvPubKey';
  // Upstream's Rust client sends no content type.
  const inJson = async (more: object) =>
    (await client.send('POST', `${path}?json`, JSON.stringify({ ...id, ...more }), {})).json();

  for (const [asked, given] of [
    [undefined, 2],
    [2, 2],
    [1, 1],
    [0, 0],
  ] as const) {
    const json = await inJson({ app_epoch: asked ?? null, root_epoch: null, newer: null });
    expect(json).toMatchObject({ root_epoch: 0, app_epoch: given });

    const request = create(SealedEnvPubKeyRequestSchema, { appId: APP.appId, appEpoch: asked });
    const body = Buffer.from(toBinary(SealedEnvPubKeyRequestSchema, request));
    const binary = await client.send('POST', path, body, { 'Content-Type': 'application/octet-stream' });
    expect(hex(fromBinary(SealedEnvPubKeyResponseSchema, binary.body).publicKey)).toBe(json['public_key']);

    const message = JSON.stringify({ appId: APP.appId.toString('base64'), appEpoch: asked ?? null, rootEpoch: null });
    const procedure = `/dstack.kms.v1.${service}/GetSealedEnvPubKey`;
    const connect = (await client.send('POST', procedure, message, { 'Content-Type': 'application/json' })).json();
    expect(Buffer.from(String(connect['publicKey']), 'base64').toString('hex')).toBe(json['public_key']);
  }
  expect((await client.call('GetSealedEnvPubKey', { ...id, app_epoch: 3 })).status).toBe(400);
  expect(await inJson({ root_epoch: 0 })).toMatchObject({ code: 'INVALID_ARGUMENT' });

  const policy = JSON.parse(kms.policy);
  for (const entry of Object.values<object>(policy.apps))
    Object.assign(entry, { leak: { appEpoch: 0, composeHashes: [] } });
  kms.policy = JSON.stringify(policy);
  expect(await inJson({ app_epoch: 0 })).toMatchObject({ code: 'UNAUTHORIZED' });
  expect(await inJson({ app_epoch: 1 })).toMatchObject({ app_epoch: 1 });
});

it('gives no key to seal to once the policy marks the root as leaked, and still hands that root over', async () => {
  const kms = await Replica.bootstrap([APP]);
  const client = new TlsClient(kms.port);
  onTestFinished(() => client.close());
  const ask = async (method: string, app = id) => (await client.call(method, app)).json();
  expect(await ask('GetSealedEnvPubKey')).not.toHaveProperty('leaked');

  kms.policy = JSON.stringify({ ...JSON.parse(kms.policy), leakedRootEpoch: 0 });
  for (const app of [id, { app_id: 'ab'.repeat(20) }]) {
    await expect.poll(() => ask('GetSealedEnvPubKey', app), { timeout: 10_000 }).toMatchObject({ leaked: true });
    expect(await ask('GetAppEnvEncryptPubKey', app)).toMatchObject({ error: expect.stringContaining('has leaked') });
  }
  expect((await (await kms.join()).epochs()).epochs[0]?.k256_pubkey).toBe((await kms.epochs()).epochs[0]?.k256_pubkey);
});
