// Holds the vectors of spec/key-release.md section 8 against the source.
import { createHmac, randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { createKeyDeriver } from '../../../src/guest-agent/derive-key.ts';
import { createDomainKeyDeriver } from '../../../src/guest-agent/domain-key.ts';
import { createAppSigner } from '../../../src/guest-agent/sign.ts';
import { createTlsKeys } from '../../../src/guest-agent/tls-key.ts';
import { ANY_KEY_NAME } from '../../../src/kms/authorization/app-authorizer.ts';
import { EnvEncryptKeys } from '../../../src/kms/release/env-encrypt-key.ts';
import { writeLeakNotice } from '../../../src/kms/epochs/app-leak.ts';
import { withLeakMark } from '../../../src/kms/keys/leak-mark.ts';
import { TrustDomain } from '../../../src/kms/identity/trust-domain.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { AuditKeys } from '../../../src/kms/audit/log-checkpoint.ts';
import { releaseAppKey } from '../../../src/kms/release/release-app-key.ts';
import { releaseNamedKey } from '../../../src/kms/release/release-named-key.ts';
import { requestMac } from '../../../src/kms/replicas/exchange-messages.ts';
import { certifiedRoot } from '../../../src/kms/roots/generate-keys.ts';
import { NO_SELF_AUTHORIZATION as self } from '../../../src/kms/self/self-authorization.ts';
import { claimsOfProof, makeProof, proofKeyOf } from '../../../src/lib/crypto/key-proof.ts';
import { p256KeyFromPem } from '../../../src/lib/crypto/p256-pem.ts';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { rulesOf, tdx, verified } from '../../support/kms/callers.ts';
import { registryOf } from '../../support/kms/held-roots.ts';

const page = readFileSync(new URL('../../../docs/spec/key-release.md', import.meta.url), 'utf8');

function group(heading: string): Record<string, string> {
  const [, lines = ''] = new RegExp(String.raw`^\[${heading}\]((?:\n.+=.+)+)`, 'm').exec(page) ?? [];
  return Object.fromEntries([...lines.matchAll(/^(.+)="?([^"\n]+)/gm)].map(([, name, value]) => [name, value]));
}

const input = (name: string): string => group('inputs')[name] ?? '';
const bytes = (heading: string, name: string): Buffer => Buffer.from(group(heading)[name] ?? '', 'hex');
const inHex = (values: Record<string, Uint8Array>) =>
  Object.fromEntries(Object.entries(values).map(([name, value]) => [name, hex(value)]));

const NONE = new Uint8Array();
const [appId, now] = [bytes('inputs', 'app_id'), Number(input('timestamp'))];
const roots = ['root 0', 'root 1'].map((root) =>
  certifiedRoot({ rootCaKey: new P256Key(bytes(root, 'ca')), k256: new K256Key(bytes(root, 'k256')) }, now),
);
const boot = { k256Key: bytes('root 0, app 0', 'k256_key'), k256Signature: bytes('root 0, app 0', 'k256_signature') };

/** A request of a machine that has measured the ids of the page. */
async function requestOf(instanceId: Uint8Array) {
  const genuine = await verified(tdx());
  const { stack } = genuine.attestation;
  const ids: Record<string, Uint8Array> = { 'app-id': appId, 'instance-id': instanceId };
  const runtimeEvents = stack.runtimeEvents.map((each) => ({ ...each, payload: ids[each.event] ?? each.payload }));
  const attestation = { ...genuine.attestation, stack: { ...stack, runtimeEvents } };
  return { apiVersion: 1, vmConfig: '', launchTicket: '', peer: '', verified: { ...genuine, attestation } };
}

it.each([0, 1])('root %i has the public keys, the chain hash and the mark of the page', (epoch) => {
  const keyring = new Keyring(roots, epoch);
  const { rootCaKey, k256 } = keyring.current;
  expect(group(`root ${epoch}`)).toMatchObject({
    ...inHex({ 'SPKI(ca)': rootCaKey.spki, 'PUB(k256)': k256.publicKey, marked_k256: withLeakMark(k256.scalar) }),
    chain_hash: keyring.hashAt(epoch),
  });
});

it.each([
  [0, 0],
  [0, 1],
  [1, 1],
])('the KMS releases the keys of the page for root epoch %i and app epoch %i', async (rootEpoch, appEpoch) => {
  const keyring = new Keyring(roots, rootEpoch);
  const { rules } = rulesOf({});
  const authorizer = {
    ...rules.authorizer,
    authorizeApp: async () => ({ gatewayAppId: '', epochs: { ...registryOf('A', appEpoch), rootEpoch } }),
    appEpoch: async () => appEpoch,
  };
  const releases = { append: async () => undefined };
  const kms = { self, rules: { ...rules, authorizer }, keyring, names: ANY_KEY_NAME, releases };
  const request = await requestOf(bytes('inputs', 'instance_id'));
  const keys = await releaseAppKey(request, kms);
  const published = new EnvEncryptKeys({
    self,
    authorizer,
    keyring,
    recordsOf: async () => ({ own: { appEpoch: 0 }, ofPeers: { appEpoch: 0 }, isUncompared: false }),
    clock: () => now,
  });
  const sealed = await published.getSealed(appId, '');
  const legacy = await published.get(appId, '').catch(() => null);
  expect(
    inHex({
      k256_key: keys.k256Key,
      k256_signature: keys.k256Signature,
      disk_crypt_key: keys.diskCryptKey,
      'disk_crypt_key.without_instance_id': (await releaseAppKey(await requestOf(NONE), kms)).diskCryptKey,
      env_crypt_key: keys.envCryptKey,
      sealed_env_key: keys.sealedEnvKey,
      app_ca_key: keyring.current.deriver.appCa(appId, appEpoch).scalar,
      named_key: (await releaseNamedKey({ ...request, name: input('name') }, kms)).key,
      'GetSealedEnvPubKey.public_key': sealed.publicKey,
      'GetSealedEnvPubKey.signature': sealed.signature,
      ...(legacy && {
        'GetAppEnvEncryptPubKey.public_key': legacy.publicKey,
        'GetAppEnvEncryptPubKey.signature': legacy.signature,
        'GetAppEnvEncryptPubKey.signature_v1': legacy.signatureV1,
      }),
    }),
  ).toEqual(group(`root ${rootEpoch}, app ${appEpoch}`));
});

it.each([
  [0, 0],
  [0, 1],
  [1, 1],
])('the KMS and the agent make the proof of the page for root epoch %i and app epoch %i', (rootEpoch, appEpoch) => {
  const [epochs, heading] = [{ rootEpoch, appEpoch }, `root ${rootEpoch}, app ${appEpoch}`];
  const ofKms = new Keyring(roots, 1).at(rootEpoch).deriver.proofKey(appId, epochs);
  for (const proofKey of [ofKms, proofKeyOf(bytes(heading, 'k256_key'), epochs)]) {
    const proof = makeProof(proofKey, bytes('inputs', 'report_data'), BigInt(input('end')));
    expect(inHex({ proof_key: proofKey.key, proof })).toEqual(group(`${heading}, proof`));
    expect(claimsOfProof(proof)).toEqual({ ...epochs, end: BigInt(input('end')) });
    expect(claimsOfProof(proof.subarray(1))).toBeNull();
  }
});

it("the KMS's own keys are those of the page", () => {
  const OWN = 'root 0, own keys';
  const keyring = new Keyring(roots, 0);
  const names = { trustDomain: input('trust_domain'), issuer: input('issuer') };
  const domain = new TrustDomain({ ...names, svidLifetime: 60, tokenLifetime: 60 });
  const { ca, signature, tokenKey, challengeKey } = domain.authority(keyring);
  const audit = new AuditKeys(keyring.current.k256);
  const checkpoint = audit.sign({ log: '', count: 0, head: '', time: now });
  expect(group(OWN)).toMatchObject({
    ...inHex({ token_key: tokenKey.scalar, challenge_key: challengeKey, identity_ca_signature: signature }),
    token_key_signature: hex(domain.bundle(keyring, now).tokenIssuer?.keys[0]?.signature ?? NONE),
    audit_key_signature: checkpoint.keySignature,
  });

  // The source exposes the other keys only through what they compute.
  const mac = (key: string, text: string) => createHmac('sha256', bytes(OWN, key)).update(text).digest('hex');
  expect(hex(ca.spki)).toBe(hex(new P256Key(bytes(OWN, 'identity_ca_key')).spki));
  expect(checkpoint.publicKey).toBe(hex(new K256Key(bytes(OWN, 'audit_key')).publicKey));
  expect(audit.nameTag('a', 'b')).toBe(mac('audit_names_key', 'a:b'));
  const request = { rootEpoch: 0, nonce: NONE, journal: NONE, position: 0, apps: [], wanted: [] };
  expect(hex(requestMac(keyring.current, request))).toBe(mac('exchange_key', '["request",0,"",[],"",0,[]]'));
  const notice = writeLeakNotice({ appEpoch: 0, versions: [] }, keyring.current, NONE);
  expect(hex(notice.subarray(0, 32))).toBe(mac('leak_notice_key', '\0\0\0\0'));
});

it.each(['secp256k1', 'ed25519'])('the agent derives the keys of the page for %s', (algorithm) => {
  const deriver = createKeyDeriver(boot);
  const v0 = deriver.getKey({ path: input('path'), purpose: input('purpose'), algorithm });
  const wanted = { domain: input('domain'), algorithm, rootEpoch: null, appEpoch: null };
  const v1 = createDomainKeyDeriver(boot).getKey(wanted);
  expect(
    inHex({
      'v0.key': v0.key,
      'v0.chain': v0.signatureChain[0],
      'Sign.signature': createAppSigner(deriver).sign(algorithm, Buffer.from(input('data'))).signature,
      'v1.key': v1.key,
      'v1.public_key': v1.publicKey,
      'v1.chain': v1.signatureChain[0],
    }),
  ).toEqual(group(`root 0, app 0, agent with ${algorithm}`));
  for (const { signatureChain } of [v0, v1]) expect(signatureChain[1]).toEqual(boot.k256Signature);
});

it('the agent signs a digest above the group order as the page does', () => {
  const { signature } = createAppSigner(createKeyDeriver(boot)).sign('secp256k1_prehashed', bytes('inputs', 'digest'));
  expect({ 'Sign.signature': hex(signature) }).toEqual(group('root 0, app 0, agent with secp256k1_prehashed'));
});

it("Tappd's P-256 key is the named key, in the encodings that the page spells out", async () => {
  const tlsKeys = createTlsKeys({
    ...boot,
    evidence: tdx(),
    signer: { sign: async () => ({ certificateChain: [], kmsServerCa: '' }) },
    random: randomBytes,
  });
  const usages = { serverAuth: false, clientAuth: false, embedQuote: false, embedAppInfo: false };
  const wanted = { subject: '', altNames: [], notBefore: null, notAfter: null, ...usages };
  const { scalar, point, spki, pkcs8 } = p256KeyFromPem((await tlsKeys.derived(input('path'), wanted)).key);
  expect(hex(scalar)).toBe(group('root 0, app 0')['named_key']);
  for (const der of [spki, pkcs8])
    expect(page).toContain(`\`${hex(der).replace(hex(scalar), ' ‖ k ‖ ').replace(hex(point), ' ‖ POINT(k)')}\``);
});
