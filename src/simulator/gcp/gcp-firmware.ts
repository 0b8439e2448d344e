import type { TpmEvent } from '../../attestation/evidence/attestation.ts';
import { replayPcr } from '../../attestation/tpm/pcrs.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';

const measured = (pcrIndex: number, data: Uint8Array | string): TpmEvent => ({ pcrIndex, digest: sha256(data) });
const development = (pcrIndex: number, what: string): TpmEvent => measured(pcrIndex, `dstack-node development ${what}`);
const separator = (pcrIndex: number): TpmEvent => measured(pcrIndex, new Uint8Array(4));

/** Measurements of the firmware alone, the same for every image. */
const FIRMWARE: readonly TpmEvent[] = [
  development(0, 'firmware version'),
  development(0, 'firmware volume'),
  development(0, 'confidential technology'),
];

/**
 * The events a GCP machine's firmware measures into its vTPM before it starts a kernel image: in PCR 2 a separator, the
 * partition table, the image and the kernel inside it (notes/attestation.md section 2.5).
 * @param ukiDigest SHA-256 Authenticode digest of the image, 32 bytes
 * @throws TypeError for a digest of another length
 */
export function gcpFirmwareLog(ukiDigest: Uint8Array): readonly TpmEvent[] {
  if (ukiDigest.length !== 32) throw new TypeError('ukiDigest must be 32 bytes');
  return [
    ...FIRMWARE,
    ...['SecureBoot', 'PK', 'KEK', 'db', 'dbx'].map((variable) => development(7, variable)),
    ...[0, 2, 7].map(separator),
    development(2, 'partition table'),
    { pcrIndex: 2, digest: Uint8Array.from(ukiDigest) },
    { pcrIndex: 2, digest: sha256('dstack-node development kernel of ', ukiDigest) },
  ];
}

/** PCR 0 of every development machine, 32 bytes: the value for a KMS's `core.image.gcp_pcr0`. */
export function developmentGcpPcr0(): Uint8Array {
  return Uint8Array.from(replayPcr([...FIRMWARE, separator(0)]));
}
