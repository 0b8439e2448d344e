import { createHash } from 'node:crypto';
import { bootPcrDigest } from '../../attestation/nitro/tpm-pcrs.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { cborBytes, cborUint } from '../../lib/encoding/cbor-write.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { published, type PublishedDocument, record } from '../os-image.ts';

/** The members of a VM configuration that name an OS image for EC2 (notes/attestation.md section 5.4). */
export type AwsImageConfig = {
  readonly os_image_hash: string;
  readonly aws_measurement: PublishedDocument;
};

/**
 * The 24 PCRs of a simulated instance after its boot. As on real ones, PCR 12 is zero and PCRs 17 to 22 are all ones.
 * Every simulated image boots to the same values: an image publishes only their hash, so they cannot follow from it.
 */
export function bootedNitroTpmPcrs(): Map<number, Uint8Array> {
  const valueOf = (index: number): Uint8Array =>
    index < 8
      ? createHash('sha384').update(`dstack-node development NitroTPM PCR${index}`).digest()
      : new Uint8Array(48).fill(index >= 17 && index <= 22 ? 0xff : 0);
  return new Map(Array.from({ length: 24 }, (_, index) => [index, valueOf(index)]));
}

/**
 * An OS image that boots to `pcrs`, as its publisher describes it.
 * @param image distinguishes the image from others, 32 bytes
 */
export function developmentAwsImage(
  image: Uint8Array,
  pcrs: ReadonlyMap<number, Uint8Array> = bootedNitroTpmPcrs(),
): AwsImageConfig {
  const measurement = record({ version: cborUint(1), boot_pcr_digest: cborBytes(bootPcrDigest({ pcrs })) });
  const checksumFile = Buffer.from(`${hex(image)}  metadata.json\n${hex(sha256(measurement))}  measurement.aws.cbor\n`);
  return { os_image_hash: hex(sha256(checksumFile)), aws_measurement: published(checksumFile, measurement) };
}
