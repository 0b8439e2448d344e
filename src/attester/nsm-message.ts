import type { NsmRequest } from '../attestation/evidence/evidence-source.ts';
import { cborBytes, cborMap, cborNull, cborText } from '../lib/encoding/cbor-write.ts';
import { deviceFailed } from './device-failure.ts';

/** Limits AWS publishes for the arguments of an attestation request. */
const MAX_USER_DATA = 512;
const MAX_NONCE = 512;
const MAX_PUBLIC_KEY = 1024;

/**
 * Returns a checked copy, so that later changes by the caller have no effect.
 * @throws EvidenceSourceError DEVICE_FAILED naming the argument and its limit
 */
export function checkNsmRequest({ userData, nonce, publicKey }: NsmRequest): NsmRequest {
  return {
    userData: bounded(userData, 'user_data', MAX_USER_DATA),
    nonce: bounded(nonce, 'nonce', MAX_NONCE),
    publicKey: bounded(publicKey, 'public_key', MAX_PUBLIC_KEY),
  };
}

function bounded(value: Uint8Array | null, name: string, limit: number): Uint8Array | null {
  if (value === null) return null;
  if (value.length > limit) throw deviceFailed(`NSM: ${name} of ${value.length} bytes, at most ${limit}`);
  return value.slice();
}

/**
 * The CBOR bytes of the request `Attestation` (aws-nitro-enclaves-nsm-api; notes/attestation.md section 1.6). It is an
 * enum case as serde writes it, a map of one pair. Lengths are definite and shortest, and fields are in the order of the
 * device's own struct, which sorting encoders would change.
 */
export function encodeNsmRequest({ userData, nonce, publicKey }: NsmRequest): Uint8Array {
  const fields = cborMap([
    [cborText('user_data'), optionalBytes(userData)],
    [cborText('nonce'), optionalBytes(nonce)],
    [cborText('public_key'), optionalBytes(publicKey)],
  ]);
  return cborMap([[cborText('Attestation'), fields]]);
}

function optionalBytes(value: Uint8Array | null): Uint8Array {
  return value === null ? cborNull() : cborBytes(value);
}
