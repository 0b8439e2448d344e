// The proof that a caller of the KMS has a key of the application already (spec/key-release.md section 5.4).
import { createHmac } from 'node:crypto';
import { uint32, uint64 } from '../encoding/bytes.ts';
import { hkdfSha256 } from './hkdf.ts';

/** The name of the application's key that makes proofs. */
export const PROOF_KEY_NAME = 'dstack/kms-proof-v1';
export const PROOF_BYTES = 48;

export interface ProofEpochs {
  readonly rootEpoch: number;
  readonly appEpoch: number;
}

export interface ProofClaims extends ProofEpochs {
  /** The last second in which the proof counts. */
  readonly end: bigint;
}

export interface ProofKey extends ProofEpochs {
  /** 32 bytes. */
  readonly key: Uint8Array;
}

/** @param k256Key the application's secp256k1 key */
export function deriveProofKey(k256Key: Uint8Array): Uint8Array {
  return hkdfSha256(k256Key, [Buffer.from(PROOF_KEY_NAME)]);
}

/** @param k256Key the application's secp256k1 key of those epochs */
export function proofKeyOf(k256Key: Uint8Array, { rootEpoch, appEpoch }: ProofEpochs): ProofKey {
  return { key: deriveProofKey(k256Key), rootEpoch, appEpoch };
}

/** @param end the last second in which the proof counts */
export function makeProof({ key, rootEpoch, appEpoch }: ProofKey, reportData: Uint8Array, end: bigint): Uint8Array {
  const mac = createHmac('sha256', key).update(reportData).update(uint64(end)).digest();
  return Buffer.concat([uint32(rootEpoch), uint32(appEpoch), uint64(end), mac]);
}

/**
 * Tells an agent on SEV-SNP that the application itself has chosen these 64 bytes. A KMS takes it for no proof, since
 * the message of those is longer.
 */
export function makeProofForAgent(proofKey: Uint8Array, reportData: Uint8Array): Uint8Array {
  return createHmac('sha256', proofKey).update(reportData).digest();
}

/** What a proof claims, unverified; null unless it has the length of one. */
export function claimsOfProof(proof: Uint8Array): ProofClaims | null {
  if (proof.length !== PROOF_BYTES) return null;
  const bytes = Buffer.from(proof);
  return { rootEpoch: bytes.readUInt32BE(0), appEpoch: bytes.readUInt32BE(4), end: bytes.readBigUInt64BE(8) };
}
