import { sha256 } from '../../../lib/crypto/sha256.ts';
import { sha384 } from '../sha384.ts';
import { addPage, DATA } from '../snp-digest.ts';
import { checkedSnpImage, type SnpImage } from '../snp-document.ts';
import { malformed, sectionsIn, tableEntry } from './firmware-table.ts';

const PAGE = 4096;
const FIRMWARE_END = 0x1_0000_0000;
const HASHES_TABLE = '1f3755723b3a044b927b1da6efa8d454';
const RESET_ADDRESS = 'de71f7007e1acb4f890e68c77e2fb44e';
const MAX_FIRMWARE_BYTES = 2 ** 26;

/** The files of an OS image that an SEV-SNP guest boots. */
export interface SnpBootFiles {
  readonly firmware: Uint8Array;
  readonly kernel: Uint8Array;
  /** SHA-256 of the file. */
  readonly initrd: Uint8Array;
  /** As in `metadata.json`. */
  readonly commandLine: string;
}

/**
 * Computes what an OS image adds to the launch digest of SEV-SNP guests, from its files (notes/image-measurement.md
 * sections 3.2 and 4.2).
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE for files that no SEV-SNP guest can boot
 */
export function snpImageOfFiles({ firmware, kernel, initrd, commandLine }: SnpBootFiles): SnpImage {
  return checkedSnpImage({
    firmware: firmwareDigest(firmware),
    sections: sectionsIn(firmware, 'SEV').map((view) => ({
      address: view.getUint32(0, true),
      size: view.getUint32(4, true),
      type: view.getUint32(8, true),
    })),
    kernel: sha256(kernel),
    initrd,
    commandLine: commandLine.trim(),
    hashesAddress: addressIn(firmware, HASHES_TABLE),
    resetAddress: addressIn(firmware, RESET_ADDRESS),
  });
}

/** Launch digest after the firmware, which ends at 4 GiB. */
function firmwareDigest(file: Uint8Array): Uint8Array {
  if (file.length % PAGE !== 0 || file.length > MAX_FIRMWARE_BYTES) throw malformed('is not made of pages');
  let digest: Uint8Array = new Uint8Array(48);
  for (let at = 0; at < file.length; at += PAGE)
    digest = addPage(digest, sha384(file.subarray(at, at + PAGE)), DATA, FIRMWARE_END - file.length + at);
  return digest;
}

function addressIn(file: Uint8Array, name: string): number {
  const entry = tableEntry(file, name);
  const address = entry === null || entry.byteLength < 4 ? 0 : entry.getUint32(0, true);
  if (address === 0) throw malformed('is not for SEV-SNP');
  return address;
}
