// The signature chain of a derived key (spec/key-release.md sections 3.2 and 4). All values are public, so JavaScript's
// arithmetic will do, and browsers can run it.
import { ed25519 } from '@noble/curves/ed25519.js';
import { secp256k1 } from '@noble/curves/secp256k1.js';
import { sha256 } from '@noble/hashes/sha2.js';
import { keccak_256 } from '@noble/hashes/sha3.js';
import { concatBytes, utf8ToBytes } from '@noble/hashes/utils.js';
import { equalBytes, uint32 } from '../lib/encoding/bytes.ts';
import { hex } from '../lib/encoding/hex.ts';
import { VerificationError } from '../lib/errors/verification-error.ts';

export const SIGN_ALGORITHMS = ['ed25519', 'secp256k1', 'secp256k1_prehashed'] as const;
export type SignAlgorithm = (typeof SIGN_ALGORITHMS)[number];

/** The call that made the chain, with those of its arguments that the chain covers. */
export type ChainUse =
  | { readonly call: 'GetKey'; readonly purpose: string }
  | { readonly call: 'v1/GetKey'; readonly domain: string }
  | { readonly call: 'Sign'; readonly algorithm: SignAlgorithm; readonly data: Uint8Array };

export interface ChainOwner {
  /** 20 bytes. */
  readonly appId: Uint8Array;
  readonly appEpoch: number;
  /** 33 bytes, compressed. */
  readonly rootPublicKey: Uint8Array;
}

const ED25519_KEY_BYTES = 32;
const PURPOSE_OF_SIGN = 'signing';

export const malformedChain = (reason: string): Error => new VerificationError('SIGNATURE_CHAIN_MALFORMED', reason);
const mismatch = (reason: string): Error => new VerificationError('SIGNATURE_CHAIN_MISMATCH', reason);

/**
 * Returns only if the root vouches for the application's key, and that key for `publicKey`.
 * @param publicKey 32 bytes for Ed25519, or 33 for secp256k1
 * @throws VerificationError
 */
export function checkChain(
  publicKey: Uint8Array,
  chain: readonly Uint8Array[],
  use: ChainUse,
  owner: ChainOwner,
): void {
  checkLength(chain, use);
  const [byApplication = new Uint8Array(), byRoot = new Uint8Array()] = chain.slice(-2);
  if (byRoot.length === 0) throw malformedChain('no KMS has signed this chain: its last signature is empty');

  const applicationKey = signerOf(byApplication, applicationStatement(publicKey, use));
  const root = signerOf(byRoot, rootStatement(applicationKey, owner));
  // Any signature has some signer, so a wrong value shows only here. The message omits that signer, lest it be trusted.
  if (!equalBytes(root, owner.rootPublicKey)) {
    const name = use.call === 'v1/GetKey' ? 'domain' : 'purpose';
    throw mismatch(
      `the signature chain does not lead to the root: the key, the ${name}, the application, its epoch or the root ` +
        'is not the expected one',
    );
  }

  if (use.call === 'Sign' && !isSignatureOf(chain[0] ?? new Uint8Array(), use, publicKey))
    throw mismatch(`the key is the application's, but has not signed this data with ${use.algorithm}`);
}

function checkLength(chain: readonly Uint8Array[], { call }: ChainUse): void {
  const expected = call === 'Sign' ? 3 : 2;
  if (chain.length === expected) return;
  const hint = chain.length === 3 ? '. For a chain of Sign, expect `signed`' : '';
  throw malformedChain(`a chain of ${call} has ${expected} signatures, but this one has ${chain.length}${hint}`);
}

function applicationStatement(publicKey: Uint8Array, use: ChainUse): Uint8Array {
  if (use.call !== 'v1/GetKey')
    return utf8ToBytes(`${use.call === 'Sign' ? PURPOSE_OF_SIGN : use.purpose}:${hex(publicKey)}`);
  const algorithm = publicKey.length === ED25519_KEY_BYTES ? 'ed25519' : 'secp256k1';
  const parts = [...['dstack-guest-v1-key-claim', algorithm, use.domain].map((text) => utf8ToBytes(text)), publicKey];
  return concatBytes(...parts.flatMap((part) => [uint32(part.length), part]));
}

function rootStatement(applicationKey: Uint8Array, { appId, appEpoch }: ChainOwner): Uint8Array {
  return appEpoch === 0
    ? concatBytes(utf8ToBytes('dstack-kms-issued:'), appId, applicationKey)
    : concatBytes(utf8ToBytes('dstack-kms-issued-v2:'), appId, uint32(appEpoch), applicationKey);
}

/** The compressed key that made `signature`, which is r, a low s, and a recovery id of 0 or 1. */
function signerOf(signature: Uint8Array, statement: Uint8Array): Uint8Array {
  const recoveryId = signature[64];
  if (signature.length !== 65 || (recoveryId !== 0 && recoveryId !== 1))
    throw malformedChain('a signature of the chain is not 65 bytes that end in 0 or 1');
  try {
    const parsed = secp256k1.Signature.fromBytes(signature.subarray(0, 64));
    if (!parsed.hasHighS()) return parsed.addRecoveryBit(recoveryId).recoverPublicKey(keccak_256(statement)).toBytes();
  } catch {
    throw malformedChain('a signature of the chain is not one of secp256k1');
  }
  throw malformedChain('a signature of the chain has a high s, which neither a KMS nor an agent makes');
}

function isSignatureOf(
  signature: Uint8Array,
  { algorithm, data }: Extract<ChainUse, { call: 'Sign' }>,
  publicKey: Uint8Array,
): boolean {
  if (signature.length !== 64 || (algorithm === 'ed25519') !== (publicKey.length === ED25519_KEY_BYTES)) return false;
  if (algorithm === 'ed25519') return ed25519.verify(signature, data, publicKey, { zip215: false });
  const digest = algorithm === 'secp256k1' ? sha256(data) : data;
  return secp256k1.verify(signature, digest, publicKey, { prehash: false, lowS: true });
}
