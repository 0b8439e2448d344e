import { vmConfigFields } from '../evidence/vm-config.ts';
import { ImageFields } from './image-fields.ts';
import { publishedDocument } from './published-document.ts';
import { notVerifiable } from './refusals.ts';

const FILE = 'measurement.gcp.cbor';
const VERSION = 1;

/**
 * SHA-256 Authenticode digest of the kernel image (UKI) that an OS image for GCP boots, 32 bytes
 * (notes/attestation.md section 5.4). The `gcp_measurement` document of the VM configuration names it. An image without
 * a document is named after that digest itself.
 *
 * The host chooses between the two forms. Without the document, the hash of any image would pass for a digest, so
 * `checkGcpImage` refuses those that it knows to be none.
 * @param config VM configuration, JSON
 * @param osImageHash 32 bytes, lower-case hex
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE for an unusable document, IMAGE_HASH_MISMATCH for one of another image
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function gcpUkiDigest(config: string, osImageHash: string): Uint8Array {
  const copy = vmConfigFields(config).value('gcp_measurement') ?? null;
  if (copy === null) {
    if (!/^[0-9a-f]{64}$/.test(osImageHash)) throw notVerifiable('os_image_hash is no SHA-256 digest');
    return Uint8Array.from(Buffer.from(osImageHash, 'hex'));
  }
  const document = publishedDocument(copy, 'gcp_measurement', FILE, osImageHash);
  return ImageFields.parse(document, FILE, VERSION).bytes('uki_auth', 32);
}
