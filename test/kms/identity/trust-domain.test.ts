import { createECDH, hkdfSync, X509Certificate } from 'node:crypto';
import { secp256k1 } from '@noble/curves/secp256k1.js';
import { keccak_256 } from '@noble/hashes/sha3.js';
import { expect, it } from 'vitest';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { withLeakMark } from '../../../src/kms/keys/leak-mark.ts';
import { checkChallenge } from '../../../src/kms/identity/challenge.ts';
import { TrustDomain } from '../../../src/kms/identity/trust-domain.ts';
import { Keyring, rootEpochHash } from '../../../src/kms/keys/keyring.ts';
import { keys } from '../../support/kms/root-keys.ts';

const roots = [keys, { ...keys, rootCaKey: new P256Key(Buffer.alloc(32, 7)), k256: new K256Key(Buffer.alloc(32, 7)) }];
const [single, pending, rotated] = [new Keyring([keys], 0), new Keyring(roots, 0), new Keyring(roots, 1)];
const registryOf = (registered: typeof roots) => ({
  rootEpoch: 0,
  rootEpochHash: rootEpochHash([keys]),
  latestRootEpoch: registered.length - 1,
  latestRootEpochHash: rootEpochHash(registered),
});
const replica = (): TrustDomain =>
  new TrustDomain({ trustDomain: null, svidLifetime: 3600, issuer: 'https://a.example', tokenLifetime: 300 });

it('derives and endorses the CA as specified', () => {
  const { ca, signature } = replica().authority(single);
  const spki = new X509Certificate(ca.certificate).publicKey.export({ type: 'spki', format: 'der' });
  const expected = createECDH('prime256v1');
  expected.setPrivateKey(Buffer.from(hkdfSync('sha256', keys.rootCaKey.scalar, 'dstack-identity-v1', 'ca', 32)));
  expect(spki.subarray(-65)).toEqual(expected.getPublicKey());
  const { trustDomain } = replica().bundle(single, 0);
  const digest = keccak_256(Buffer.concat([Buffer.from('dstack-identity-ca-v1:'), spki, Buffer.from(trustDomain)]));
  expect(secp256k1.verify(signature.subarray(0, 64), digest, keys.k256.publicKey, { prehash: false })).toBe(true);
});

it('is the same on every replica, and keeps its name over a rotation', () => {
  const { authorities, trustDomain } = replica().bundle(single, 0);
  expect(replica().bundle(single, 9999).authorities).toEqual(authorities);
  expect(trustDomain).toMatch(/^[0-9a-f]{32}\.dstack\.internal$/);
  expect(replica().bundle(rotated, 0).trustDomain).toBe(trustDomain);
});

it('accepts the challenge of another replica within two minutes, under the same root', () => {
  const { challenge } = replica().bundle(single, 1000);
  const check = (now: number, keyring = single) =>
    checkChallenge(replica().authority(keyring).challengeKey, challenge, now);
  expect([check(880), check(1120)]).toEqual([1000, 1000]);
  expect(() => check(1121)).toThrow('expired');
  expect(() => check(879)).toThrow('clocks');
  expect(() => check(1000, rotated)).toThrow('current root');
});

it('lists a pending CA, and a retired one for one lifetime, but not again after a restart', () => {
  const running = replica();
  const listed = (keyring: Keyring, now: number, of = running) =>
    of.bundle(keyring, now, registryOf(roots)).authorities.map(({ rootEpoch }) => rootEpoch);
  expect(listed(single, 0)).toEqual([0]);
  expect(listed(pending, 100)).toEqual([0, 1]);
  expect(listed(rotated, 3700)).toEqual([0, 1]);
  expect(listed(rotated, 3701)).toEqual([1]);
  expect(listed(rotated, 3702, replica())).toEqual([1]);
});

it('lists token keys likewise, for the lifetime of a token, each endorsed by the current root', () => {
  const running = replica();
  const keysAt = (keyring: Keyring, now: number) =>
    running.bundle(keyring, now, registryOf(roots)).tokenIssuer?.keys ?? [];
  const [before, after] = [keysAt(pending, 100), keysAt(rotated, 400)];
  expect([before, after, keysAt(rotated, 401)].map((all) => all.map(({ rootEpoch }) => rootEpoch))).toEqual([
    [0, 1],
    [0, 1],
    [1],
  ]);
  expect(after.map(({ publicKey }) => publicKey)).toEqual(before.map(({ publicKey }) => publicKey));
  expect(before[0]?.publicKey).not.toEqual(before[1]?.publicKey);
  for (const { publicKey, signature } of after) {
    const digest = keccak_256(
      Buffer.concat([Buffer.from('dstack-identity-jwt-v1:'), publicKey, Buffer.from('https://a.example')]),
    );
    expect(
      secp256k1.verify(signature.subarray(0, 64), digest, rotated.current.k256.publicKey, { prehash: false }),
    ).toBe(true);
  }
});

it.each([
  ['withdrawn', registryOf([keys])],
  ['replaced by another', registryOf([keys, { ...keys, rootCaKey: new P256Key(Buffer.alloc(32, 8)) }])],
  ['not named by the policy', { rootEpoch: 0, rootEpochHash: rootEpochHash([keys]) }],
  ['under a policy without roots', undefined],
])('lists no CA of a pending root that is %s', (_, registry) => {
  expect(replica().bundle(pending, 0, registry).authorities).toMatchObject([{ rootEpoch: 0 }]);
});

it('drops a retired CA after one lifetime, also when it was last current under a clock that was ahead', () => {
  const domain = replica();
  domain.bundle(single, 9_000_000);
  const epochsAt = (now: number) => domain.bundle(rotated, now).authorities.map(({ rootEpoch }) => rootEpoch);
  expect([epochsAt(1000), epochsAt(4601)]).toEqual([[0, 1], [1]]);
});

it('drops the CA and the token key of a leaked root as soon as the marked root is current', () => {
  const marked = [keys, { ...keys, k256: new K256Key(withLeakMark(Buffer.alloc(32, 7))) }];
  const running = replica();
  running.bundle(new Keyring(marked, 0), 100);
  expect(running.bundle(new Keyring(marked, 1), 101)).toMatchObject({
    authorities: [{ rootEpoch: 1 }],
    tokenIssuer: { keys: [{ rootEpoch: 1 }] },
  });
});
