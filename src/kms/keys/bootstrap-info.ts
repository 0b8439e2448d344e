import { aggregatedMeasurement } from '../../attestation/wire/aggregated-measurement.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex, parseHex } from '../../lib/encoding/hex.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { parseIfJson } from '../../lib/encoding/json-limits.ts';

/** The answer of Bootstrap, with the values to register with the policy. */
export interface BootstrapInfo {
  /** SubjectPublicKeyInfo of the root CA, 91 bytes DER. */
  readonly caPublicKey: Uint8Array;
  /** secp256k1 root public key, 33 bytes. */
  readonly k256PublicKey: Uint8Array;
  /** Versioned attestation over both keys. */
  readonly attestation: Uint8Array;
  /** Aggregated measurement in that attestation, 32 bytes; empty when it has none. */
  readonly measurement: Uint8Array;
}

/** SHA-256 of the CA's public key, 32 bytes. It stays the same when certificates are renewed. */
export const caFingerprint = ({ caPublicKey }: BootstrapInfo): Uint8Array => sha256(caPublicKey);

/** Content of `bootstrap-info.json`: compact JSON of the three keys existing tools read (notes/kms.md section 3). */
export function bootstrapInfoJson({
  caPublicKey,
  k256PublicKey,
  attestation,
}: Omit<BootstrapInfo, 'measurement'>): string {
  return JSON.stringify({
    ca_pubkey: hex(caPublicKey),
    k256_pubkey: hex(k256PublicKey),
    attestation: hex(attestation),
  });
}

/** Parses `bootstrap-info.json`; null for any other content, as in the existing KMS (notes/kms.md section 13.4). */
export function parseBootstrapInfo(text: string): BootstrapInfo | null {
  const value = parseIfJson(text);
  if (!isJsonObject(value)) return null;
  const [caPublicKey, k256PublicKey, attestation] = ['ca_pubkey', 'k256_pubkey', 'attestation'].map((key) => {
    const field = value[key];
    return typeof field === 'string' ? parseHex(field) : null;
  });
  if (!caPublicKey || !k256PublicKey || !attestation) return null;
  return { caPublicKey, k256PublicKey, attestation, measurement: aggregatedMeasurement(attestation) };
}
