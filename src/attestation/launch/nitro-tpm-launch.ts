import { vmConfigFields } from '../evidence/vm-config.ts';
import type { NsmDocument } from '../nitro/document.ts';
import { bootPcrDigest } from '../nitro/tpm-pcrs.ts';
import { ImageFields } from './image-fields.ts';
import { publishedDocument } from './published-document.ts';
import { assertMeasured } from './refusals.ts';

const FILE = 'measurement.aws.cbor';
const VERSION = 1;

/**
 * Checks that an EC2 instance booted this OS image: its boot PCRs must hash to the digest in the image's own document,
 * which the VM configuration carries as `aws_measurement` (notes/attestation.md section 5.4).
 * @param image.hash 32 bytes, lower-case hex
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE without a usable document, IMAGE_HASH_MISMATCH for another image
 * @throws VerificationError VM_CONFIG_MALFORMED, TPM_PCR_MISSING
 */
export function checkNitroTpmLaunch(
  document: Pick<NsmDocument, 'pcrs'>,
  { hash, vmConfig }: { readonly hash: string; readonly vmConfig: string },
): void {
  const copy = vmConfigFields(vmConfig).value('aws_measurement');
  const expected = parseAwsMeasurement(publishedDocument(copy, 'aws_measurement', FILE, hash));
  assertMeasured('IMAGE_HASH_MISMATCH', 'boot PCR digest (PCR 4, 7 and 12)', expected, bootPcrDigest(document));
}

/**
 * @returns the boot PCR digest, 32 bytes
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE
 */
export function parseAwsMeasurement(file: Uint8Array): Uint8Array {
  return ImageFields.parse(file, FILE, VERSION).bytes('boot_pcr_digest', 32);
}
