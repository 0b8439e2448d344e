import { isMapMarker } from '../../lib/encoding/msgpack.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Attestation, RuntimeEvent } from '../evidence/attestation.ts';
import { MAX_ATTESTATION_BYTES } from './limits.ts';
import { malformed } from './malformed.ts';
import { decodeV0, encodeV0, isV0Encodable } from './v0.ts';
import { decodeV1 } from './v1-read.ts';
import { encodeV1 } from './v1-write.ts';

/**
 * Decodes a versioned attestation of at most 512 KiB. The first byte tells V0 (SCALE) from V1 (MessagePack); trailing
 * bytes are refused (notes/attestation.md section 3). Nothing is verified.
 * @throws VerificationError ATTESTATION_MALFORMED naming the field or limit
 */
export function decodeAttestation(bytes: Uint8Array): Attestation {
  if (bytes.length > MAX_ATTESTATION_BYTES) malformed(`${bytes.length} bytes, at most ${MAX_ATTESTATION_BYTES}`);
  const [first] = bytes;
  if (first === undefined) return malformed('empty');
  if (first === 0) return decodeV0(bytes);
  if (isMapMarker(first)) return decodeV1(bytes);
  return malformed('unknown wire format');
}

/**
 * Encodes in the format named by `attestation.wire`. Decoding gives the same value back, and a canonical input of
 * `decodeAttestation` is reproduced byte for byte.
 * @throws VerificationError ATTESTATION_NOT_ENCODABLE when V0 cannot hold it (V2 events, pod stacks)
 */
export function encodeAttestation(attestation: Attestation): Uint8Array {
  if (attestation.wire === 'v1') return encodeV1(attestation);
  if (isV0Encodable(attestation)) return encodeV0(attestation);
  throw new VerificationError('ATTESTATION_NOT_ENCODABLE', 'V0 holds neither V2 events nor a dstack-pod stack');
}

/** The format for new evidence: V0, which every deployed verifier reads, unless an event needs V1. */
export function wireFor(events: readonly RuntimeEvent[]): Attestation['wire'] {
  return events.some((event) => event.version === 2) ? 'v1' : 'v0';
}

/** True when `bytes` begin like a versioned attestation; the rest is not checked. */
export function looksLikeAttestation(bytes: Uint8Array): boolean {
  const [first] = bytes;
  return first !== undefined && (first === 0 || isMapMarker(first));
}
