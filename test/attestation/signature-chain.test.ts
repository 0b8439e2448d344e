import { createHash, randomBytes } from 'node:crypto';
import { runInNewContext } from 'node:vm';
import { secp256k1 } from '@noble/curves/secp256k1.js';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  type ChainedKey,
  type ExpectedKey,
  VerificationError,
  VerifyInputError,
  verifySignatureChain,
} from '../../src/attestation/index.ts';
import { createKeyDeriver } from '../../src/guest-agent/derive-key.ts';
import { createDomainKeyDeriver } from '../../src/guest-agent/domain-key.ts';
import { createAppSigner } from '../../src/guest-agent/sign.ts';
import { AppKeyDeriver } from '../../src/kms/keys/derive-app-keys.ts';
import { ed25519Key } from '../../src/lib/crypto/ed25519.ts';
import { K256Key } from '../../src/lib/crypto/sign-message.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { chainVector } from '../support/app/guest-api-vectors.ts';
import { keys as roots } from '../support/kms/root-keys.ts';

const APP_ID = Buffer.alloc(20, 0x11);
const OTHER_ROOT = new K256Key(Buffer.alloc(32, 0x44));
const MISMATCH = 'SIGNATURE_CHAIN_MISMATCH';
const MALFORMED = 'SIGNATURE_CHAIN_MALFORMED';
const DIGEST = createHash('sha256').update('hello').digest();

/** Every kind of chain that an agent makes with the keys that a KMS gave it, and what a third party expects of each. */
function chainsOf(appEpoch: number, k256 = roots.k256) {
  const { key, signature } = new AppKeyDeriver({ ...roots, k256 }).k256(APP_ID, appEpoch);
  const boot = { k256Key: key.scalar, k256Signature: signature };
  const owner = { appId: hex(APP_ID), appEpoch, rootPublicKey: hex(k256.publicKey) };
  const entry = (publicKey: Uint8Array, chain: readonly Uint8Array[], use: object) => ({
    key: { public_key: publicKey, signature_chain: chain },
    expected: { ...owner, ...use } as ExpectedKey & { purpose?: string },
  });
  const named = (algorithm: string) => {
    const answer = createKeyDeriver(boot).getKey({ path: 'wallet', purpose: 'pay', algorithm });
    const publicKey = algorithm === 'ed25519' ? ed25519Key(answer.key).publicKey : secp256k1.getPublicKey(answer.key);
    return entry(publicKey, answer.signatureChain, { purpose: 'pay' });
  };
  const ofDomain = (algorithm: string) => {
    const answer = createDomainKeyDeriver(boot).getKey({ domain: 'pay', algorithm, rootEpoch: null, appEpoch: null });
    return entry(answer.publicKey, answer.signatureChain, { domain: 'pay' });
  };
  const signed = (algorithm: string, data: Uint8Array) => {
    const answer = createAppSigner(createKeyDeriver(boot)).sign(algorithm, data);
    return entry(answer.publicKey, answer.signatureChain, { signed: { algorithm, data } });
  };
  return {
    'GetKey, secp256k1': named('secp256k1'),
    'GetKey, ed25519': named('ed25519'),
    'v1, secp256k1': ofDomain('secp256k1'),
    'v1, ed25519': ofDomain('ed25519'),
    'Sign, secp256k1': signed('secp256k1', Buffer.from('hello')),
    'Sign, ed25519': signed('ed25519', Buffer.from('hello')),
    'Sign, prehashed': signed('secp256k1_prehashed', DIGEST),
  };
}

/** `accepted`, or the code of the error. An error of any other class fails the test. */
function outcome(key: unknown, expected: unknown): string {
  try {
    verifySignatureChain(key as ChainedKey, expected as ExpectedKey);
    return 'accepted';
  } catch (error) {
    if (error instanceof VerificationError || error instanceof VerifyInputError) return error.code;
    throw error;
  }
}

const chains = chainsOf(0);
const { key, expected } = chains['GetKey, secp256k1'];
const [byApplication, byRoot] = key.signature_chain as [Uint8Array, Uint8Array];
const { purpose: _purpose, ...owner } = expected;

describe.each([0, 1, 0xffff_ffff])('in app epoch %i', (appEpoch) => {
  it.each(Object.entries(chainsOf(appEpoch)))('%s holds for its owner only', (_name, chain) => {
    expect(outcome(chain.key, chain.expected)).toBe('accepted');
    for (const other of [
      { appId: '12'.repeat(20) },
      { appEpoch: appEpoch === 0 ? 1 : appEpoch - 1 },
      { rootPublicKey: OTHER_ROOT.publicKey },
    ])
      expect(outcome(chain.key, { ...chain.expected, ...other }), JSON.stringify(other)).toBe(MISMATCH);
  });
});

it("a chain of another root holds under that root only, although it names the application's id", () => {
  const forged = chainsOf(0, OTHER_ROOT)['GetKey, secp256k1'];
  expect(outcome(forged.key, forged.expected)).toBe('accepted');
  expect(outcome(forged.key, expected)).toBe(MISMATCH);
  expect(outcome({ ...forged.key, signature_chain: [forged.key.signature_chain[0], byRoot] }, expected)).toBe(MISMATCH);
  expect(() => verifySignatureChain(forged.key, expected)).toThrow(/^\D+$/);
});

it('a chain holds for no other key, call, purpose, domain or data', () => {
  for (const [name, one] of Object.entries(chains)) {
    for (const [otherName, other] of Object.entries(chains)) {
      const isSameKey = hex(one.key.public_key) === hex(other.key.public_key);
      if (!isSameKey) expect(outcome({ ...one.key, public_key: other.key.public_key }, one.expected)).toBe(MISMATCH);
      if (name.split(',')[0] !== otherName.split(',')[0]) expect(outcome(one.key, other.expected)).not.toBe('accepted');
    }
  }
  for (const text of ['', 'Pay', 'pay ', 'wallet']) {
    expect(outcome(key, { ...owner, purpose: text })).toBe(MISMATCH);
    expect(outcome(chains['v1, ed25519'].key, { ...owner, domain: text })).toBe(MISMATCH);
  }
  for (const algorithm of ['secp256k1', 'ed25519'] as const) {
    const signer = chains[`Sign, ${algorithm}`].key;
    const other = algorithm === 'ed25519' ? 'secp256k1' : 'ed25519';
    expect(outcome(signer, { ...owner, signed: { algorithm, data: 'hello' } })).toBe('accepted');
    expect(outcome(signer, { ...owner, signed: { algorithm, data: 'hellp' } })).toBe(MISMATCH);
    expect(outcome(signer, { ...owner, signed: { algorithm: other, data: 'hello' } })).toBe(MISMATCH);
    const demand = { ...owner, signed: { algorithm, data: 'hello' } };
    expect(outcome({ ...signer, signature: signer.signature_chain[0] }, demand)).toBe('accepted');
    for (const signature of [new Uint8Array(64), '', null])
      expect(outcome({ ...signer, signature }, demand)).toBe(MALFORMED);
    // The signature over the data would go unchecked.
    expect(() => verifySignatureChain(signer, { ...owner, purpose: 'signing' })).toThrow('expect `signed`');
  }
});

it('accepts the whole chain of notes/guest-api-v1.md section 15.4', () => {
  const vector = chainVector();
  const signature_chain = [vector.get('signature_chain[0]'), vector.get('signature_chain[1]')];
  const demand = { ...owner, rootPublicKey: vector.get('KMS root public key'), domain: 'wallet' };
  expect(outcome({ public_key: vector.get('public_key'), signature_chain }, demand)).toBe('accepted');
});

it('reads hex as wallets write it, uncompressed keys, and bytes of another realm', () => {
  const long = (point: Uint8Array) => secp256k1.Point.fromBytes(point).toBytes(false);
  for (const form of [
    (bytes: Uint8Array) => `0x${hex(bytes)}`,
    (bytes: Uint8Array) => hex(bytes).toUpperCase(),
    (bytes: Uint8Array) => runInNewContext('Uint8Array.from(bytes)', { bytes }),
  ]) {
    const sent = { public_key: form(long(key.public_key)), signature_chain: key.signature_chain.map(form) };
    const demand = { ...expected, appId: form(APP_ID), rootPublicKey: form(long(roots.k256.publicKey)) };
    expect(outcome(sent, demand)).toBe('accepted');
  }
});

/** The other signature that has the same signer, which anybody can compute. */
function withHighS(signature: Uint8Array): Uint8Array {
  const { r, s } = secp256k1.Signature.fromBytes(signature.subarray(0, 64));
  return Uint8Array.of(...new secp256k1.Signature(r, secp256k1.Point.Fn.neg(s)).toBytes(), signature[64] === 0 ? 1 : 0);
}

it.each([
  ['high s', { signature_chain: [withHighS(byApplication), byRoot] }],
  ['high s', { signature_chain: [byApplication, withHighS(byRoot)] }],
  ['no KMS has signed', { signature_chain: [byApplication, ''] }],
  ['end in 0 or 1', { signature_chain: [byApplication, byRoot.with(64, 27)] }],
  ['end in 0 or 1', { signature_chain: [byApplication.subarray(0, 64), byRoot] }],
  ['not one of secp256k1', { signature_chain: [new Uint8Array(65), byRoot] }],
  ['this one has 0', { signature_chain: [] }],
  ['this one has 1', { signature_chain: [byRoot] }],
  ['two or three', { signature_chain: Array.from({ length: 4 }, () => byRoot) }],
  ['two or three', { signature_chain: undefined }],
  ['must be hex or bytes', { signature_chain: JSON.parse(JSON.stringify(key.signature_chain)) }],
  ['is too long', { public_key: '00'.repeat(1 << 20) }],
  ['is an address', { public_key: `0x${'ab'.repeat(20)}` }],
  ['neither 32 bytes', { public_key: `02${'ff'.repeat(32)}` }],
])('refuses a key or chain of the wrong form: %s', (reason, changed) => {
  const sent = { ...key, ...changed } as ChainedKey;
  expect(outcome(sent, expected)).toBe(MALFORMED);
  expect(() => verifySignatureChain(sent, expected)).toThrow(reason);
});

it.each<readonly [string, unknown]>([
  ['expected must be an object', undefined],
  ['expected.appId must be hex or bytes', { ...expected, appId: undefined }],
  ['must have 20 bytes, but has 0', { ...expected, appId: '' }],
  ['must have 20 bytes, but has 32', { ...expected, appId: randomBytes(32) }],
  ['expected.rootPublicKey must be hex or bytes', { ...expected, rootPublicKey: undefined }],
  ['is no public key', { ...expected, rootPublicKey: '' }],
  ["the key of the KMS's CA", { ...expected, rootPublicKey: hex(roots.rootCaKey.spki) }],
  ...[undefined, null, '0', -1, 0.5, 2 ** 32].map(
    (appEpoch) => ['expected.appEpoch', { ...expected, appEpoch }] as const,
  ),
  ['pass the rootPublicKey of that epoch', { ...expected, rootEpoch: 0 }],
  ['expected.path would not be checked', { ...expected, path: 'wallet' }],
  ['exactly one of', owner],
  ['exactly one of', { ...expected, domain: 'pay' }],
  ['expected.purpose must be text', { ...owner, purpose: undefined }],
  ['expected.signed must be an object', { ...owner, signed: 'hello' }],
  ['expected.signed.algorithm', { ...owner, signed: { algorithm: 'rsa', data: '' } }],
  ['expected.signed.data must be text', { ...owner, signed: { algorithm: 'ed25519' } }],
  ['digest of 32 bytes', { ...owner, signed: { algorithm: 'secp256k1_prehashed', data: hex(DIGEST) } }],
])('no missing or unknown expectation goes unchecked: %s', (reason, demand) => {
  expect(outcome(key, demand)).toBe('USAGE');
  expect(() => verifySignatureChain(key, demand as ExpectedKey)).toThrow(reason);
});

it('refuses a chain with any changed bit, and any other input, with an error of its own', async () => {
  const changedBit = fc.record({ chain: fc.constantFrom(...Object.values(chains)), part: fc.nat(), bit: fc.nat() });
  await fc.assert(
    fc.property(changedBit, ({ chain, part, bit }) => {
      const parts = [chain.key.public_key, ...chain.key.signature_chain].map((bytes) => Uint8Array.from(bytes));
      const bytes = parts[part % parts.length] ?? new Uint8Array();
      const at = (bit >>> 3) % bytes.length;
      bytes[at] = (bytes[at] ?? 0) ^ (1 << (bit % 8));
      const sent = { public_key: parts[0], signature_chain: parts.slice(1) };
      expect([MISMATCH, MALFORMED]).toContain(outcome(sent, chain.expected));
    }),
    { seed: 1, numRuns: 150 },
  );
  const value = fc.oneof(fc.anything({ withTypedArray: true }), fc.uint8Array({ minLength: 32, maxLength: 65 }));
  const sent = fc.oneof(fc.anything(), fc.record({ public_key: value, signature_chain: fc.array(value) }));
  await fc.assert(
    fc.property(sent, (anything) => void expect([MISMATCH, MALFORMED]).toContain(outcome(anything, expected))),
    { seed: 1, numRuns: 300 },
  );
});
