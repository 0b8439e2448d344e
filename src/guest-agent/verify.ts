import { createHash } from 'node:crypto';
import { verifyEd25519 } from '../lib/crypto/ed25519.ts';
import { KeyMaterialError } from '../lib/crypto/key-error.ts';
import { verifySecp256k1 } from '../lib/crypto/secp256k1.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import { parseSignAlgorithm } from './key-algorithm.ts';

export interface VerifyRequest {
  readonly algorithm: string;
  readonly data: Uint8Array;
  /** 64 bytes. */
  readonly signature: Uint8Array;
  /** 32 bytes for Ed25519; SEC1, 33 or 65 bytes, for secp256k1. */
  readonly publicKey: Uint8Array;
}

/**
 * Verifies a signature. An ECDSA signature with high s is invalid (notes/guest-agent.md section 6.8). Uses no key of the
 * application.
 * @throws ServiceError INVALID_ARGUMENT for an unknown algorithm, and for a malformed key or signature
 */
export function verifySignature({ algorithm, data, signature, publicKey }: VerifyRequest): boolean {
  const parsed = parseSignAlgorithm(algorithm);
  try {
    if (parsed === 'ed25519') return verifyEd25519(signature, data, publicKey);
    const digest = parsed === 'secp256k1' ? createHash('sha256').update(data).digest() : fittedDigest(data);
    return digest !== null && verifySecp256k1(signature, digest, publicKey);
  } catch (cause) {
    if (cause instanceof KeyMaterialError) throw invalidArgument(cause.message, { cause });
    throw cause;
  }
}

const DIGEST_LENGTH = 32;

/**
 * The 32 bytes that ECDSA signs for a digest of any length (notes/guest-api-v1.md section 12): the first 32, or a
 * shorter digest with zeros in front; null below 16 bytes, for which no signature is valid.
 */
function fittedDigest(data: Uint8Array): Uint8Array | null {
  if (data.length < DIGEST_LENGTH / 2) return null;
  if (data.length >= DIGEST_LENGTH) return data.subarray(0, DIGEST_LENGTH);
  const padded = new Uint8Array(DIGEST_LENGTH);
  padded.set(data, DIGEST_LENGTH - data.length);
  return padded;
}
