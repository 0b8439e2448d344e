import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { assertRootfsPinned } from './command-line.ts';
import { ImageFields } from './image-fields.ts';
import { publishedDocument } from './published-document.ts';
import { notVerifiable } from './refusals.ts';

export const SNP_DOCUMENT = 'measurement.snp.cbor';
const VERSION = 3;
const MAX_SECTIONS = 64;
/** Each costs a hash on the main thread; firmware in use has about 30. */
const MAX_PAGES = 1024;
const MAX_DOCUMENT_CHARS = 262_144;
const MAX_VCPUS = 512;
const MAX_U32 = 0xffff_ffff;
const KERNEL_HASHES = 16;
const SECTION_TYPES: ReadonlySet<number> = new Set([1, 2, 3, 4, KERNEL_HASHES]);
const KEYS: ReadonlySet<string> = new Set(['checksum_file', 'measurement', 'vcpus', 'vcpu_type', 'guest_features']);

/** Signature of a processor by the name of its model in QEMU (notes/image-measurement.md section 4.2). */
const SIGNATURES: readonly (readonly [RegExp, number])[] = [
  [/^epyc(-v[1-4]|-ibpb)?$/, 0x80_0f12],
  [/^epyc-rome(-v[1-3])?$/, 0x83_0f10],
  [/^epyc-milan(-v[12])?$/, 0xa0_0f11],
  [/^epyc-genoa(-v1)?$/, 0xa1_0f10],
];

/** Inputs of the SEV-SNP launch digest that come from the OS image, not from the machine. */
export interface SnpImage {
  /** Launch digest after the firmware, 48 bytes. */
  readonly firmware: Uint8Array;
  readonly sections: readonly FirmwareSection[];
  /** SHA-256 each. */
  readonly kernel: Uint8Array;
  readonly initrd: Uint8Array;
  readonly commandLine: string;
  /** Guest address of the page with these hashes. */
  readonly hashesAddress: number;
  /** Where processors other than the first one start. */
  readonly resetAddress: number;
}

/** Memory that the hypervisor prepares for the firmware. */
export interface FirmwareSection {
  readonly address: number;
  readonly size: number;
  readonly type: number;
}

export interface SnpMachine {
  readonly vcpus: number;
  readonly signature: number;
  readonly features: number;
}

/**
 * Reads the text `sev_snp_measurement` of a VM configuration: the image's document and the machine it runs on
 * (notes/image-measurement.md section 4.1).
 * @param osImageHash 32 bytes, lower-case hex
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE, IMAGE_HASH_MISMATCH; VerificationError VM_CONFIG_MALFORMED
 */
export function parseSnpMeasurement(
  text: string,
  osImageHash: string,
): { readonly image: SnpImage; readonly machine: SnpMachine } {
  const name = 'sev_snp_measurement';
  const fields = JsonFields.parse(text, name, MAX_DOCUMENT_CHARS, malformed);
  const unknown = fields.keys.find((key) => !KEYS.has(key));
  if (unknown !== undefined) throw malformed(`${name}: has a field other than ${[...KEYS].join(', ')}`);
  const copy = { checksum_file: fields.value('checksum_file'), measurement: fields.value('measurement') };
  return {
    image: parseSnpImage(publishedDocument(copy, name, SNP_DOCUMENT, osImageHash)),
    machine: snpMachineOf(fields),
  };
}

/** @throws AppraisalError IMAGE_NOT_VERIFIABLE naming the field */
export function parseSnpImage(document: Uint8Array): SnpImage {
  const fields = ImageFields.parse(document, SNP_DOCUMENT, VERSION);
  return checkedSnpImage({
    firmware: fields.bytes('ovmf_hash', 48),
    kernel: fields.bytes('kernel_hash', 32),
    initrd: fields.bytes('initrd_hash', 32),
    commandLine: fields.text('cmdline').trim(),
    sections: fields.maps('ovmf_sections', MAX_SECTIONS).map((section) => ({
      address: section.integer('gpa', 0, MAX_U32),
      size: section.integer('size', 1, MAX_U32),
      type: section.integer('type', 1, MAX_U32),
    })),
    hashesAddress: fields.integer('hashes_table_gpa', 1, MAX_U32),
    resetAddress: fields.integer('reset_eip', 1, MAX_U32),
  });
}

/** @throws AppraisalError IMAGE_NOT_VERIFIABLE for an image that no SEV-SNP guest can boot, or that binds no root file system */
export function checkedSnpImage(image: SnpImage): SnpImage {
  const { sections, commandLine } = image;
  assertRootfsPinned(commandLine);
  if (!sections.every(({ type, size }) => SECTION_TYPES.has(type) && size > 0))
    throw notVerifiable('the firmware has a section that is empty or of unknown type');
  if (!sections.some(({ type }) => type === KERNEL_HASHES))
    throw notVerifiable('the firmware has no section for kernel hashes');
  const pages = sections.reduce((sum, { size }) => sum + Math.ceil(size / 4096), 0);
  if (pages > MAX_PAGES) throw notVerifiable(`the firmware has sections of ${pages} pages, at most ${MAX_PAGES}`);
  return image;
}

/**
 * Reads `vcpus`, `vcpu_type` and `guest_features`.
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function snpMachineOf(fields: JsonFields): SnpMachine {
  const vcpus = fields.integer('vcpus', MAX_VCPUS);
  const features = fields.integer('guest_features', Number.MAX_SAFE_INTEGER);
  const model = fields.string('vcpu_type').trim().toLowerCase();
  const signature = SIGNATURES.find(([name]) => name.test(model))?.[1];
  if (vcpus === 0) throw fields.refusal('vcpus', 'is 0');
  if (features === 0) throw fields.refusal('guest_features', 'is 0');
  if (signature === undefined) throw fields.refusal('vcpu_type', 'is not a known model of EPYC processors');
  return { vcpus, signature, features };
}

function malformed(detail: string, options?: { readonly cause?: unknown }): VerificationError {
  return new VerificationError('VM_CONFIG_MALFORMED', detail, options);
}
