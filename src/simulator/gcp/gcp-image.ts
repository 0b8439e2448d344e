import { sha256 } from '../../lib/crypto/sha256.ts';
import { cborBytes, cborUint } from '../../lib/encoding/cbor-write.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { published, type PublishedDocument, record } from '../os-image.ts';

/** An OS image for GCP, as its publisher describes it. */
export interface DevelopmentGcpImage {
  /** SHA-256 of its checksum file, 32 bytes. */
  readonly osImageHash: Uint8Array;
  /** SHA-256 Authenticode digest of its unified kernel image, 32 bytes. */
  readonly ukiDigest: Uint8Array;
  /** `gcp_measurement` of a VM configuration. */
  readonly document: PublishedDocument;
}

/** @param image distinguishes the image from others, 32 bytes */
export function developmentGcpImage(image: Uint8Array): DevelopmentGcpImage {
  const ukiDigest = sha256('dstack-node development unified kernel image of image ', image);
  const measurement = record({ version: cborUint(1), uki_auth: cborBytes(ukiDigest) });
  const checksumFile = Buffer.from(`${hex(sha256(measurement))}  measurement.gcp.cbor\n`, 'latin1');
  return { osImageHash: sha256(checksumFile), ukiDigest, document: published(checksumFile, measurement) };
}
