import type { JsonFields } from '../../lib/encoding/json-fields.ts';
import { assertRootfsPinned, commandLineDigest } from './command-line.ts';
import { ImageFields } from './image-fields.ts';
import { publishedDocument } from './published-document.ts';
import { notVerifiable } from './refusals.ts';
import { type FirmwareMemory, parseFirmwareMemory } from './td-hob.ts';

const FILE = 'measurement.tdx.cbor';
const VERSIONS = [3, 4];
/** COMMAND_LINE_SIZE of Linux on x86. */
const MAX_COMMAND_LINE_BYTES = 2048;
/** The one order of boot events that is known. */
export const FIRMWARE_LAYOUT = 'pre202505';
const DIGEST_BYTES = 48;

/** Measurements of an OS image on TDX that do not depend on the machine; digests have 48 bytes. */
export interface TdxImage {
  /** With the header that QEMU before 10.2 writes, unless the image is normalized. */
  readonly kernel: Uint8Array;
  /** The firmware undoes what QEMU wrote, so `kernel` holds on every machine. Absent means false. */
  readonly isKernelNormalized?: boolean;
  /** Of the kernel file as shipped. Documents do not have it. */
  readonly unpatchedKernel?: Uint8Array;
  readonly commandLine: Uint8Array;
  readonly initrd: Uint8Array;
  /** MRTD, which depends on the order in which QEMU adds and measures the pages of the firmware. */
  readonly mrtd: { readonly singlePass: Uint8Array; readonly twoPass: Uint8Array };
  readonly memory: FirmwareMemory;
}

/**
 * The `tdx_measurement` document of a VM configuration (notes/image-measurement.md section 2.1).
 * @param osImageHash 32 bytes, lower-case hex
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE, IMAGE_HASH_MISMATCH; VerificationError VM_CONFIG_MALFORMED
 */
export function tdxImageOf(vmConfig: JsonFields, osImageHash: string): TdxImage {
  if ((vmConfig.optionalString('ovmf_variant') ?? FIRMWARE_LAYOUT) !== FIRMWARE_LAYOUT)
    throw vmConfig.refusal('ovmf_variant', `is not ${FIRMWARE_LAYOUT}`);
  return parseTdxImage(publishedDocument(vmConfig.value('tdx_measurement'), 'tdx_measurement', FILE, osImageHash));
}

/** @throws AppraisalError IMAGE_NOT_VERIFIABLE naming the field */
export function parseTdxImage(document: Uint8Array): TdxImage {
  const fields = ImageFields.parse(document, FILE, ...VERSIONS);
  const [image, firmware] = [fields.map('image'), fields.map('tdvf')];
  if (firmware.text('ovmf') !== FIRMWARE_LAYOUT) throw notVerifiable(`${FILE}: the firmware is not ${FIRMWARE_LAYOUT}`);
  const mrtd = firmware.map('mrtd');
  return {
    kernel: image.bytes('kernel_authenticode', DIGEST_BYTES),
    isKernelNormalized: image.flag('kernel_header_normalized'),
    commandLine: fields.version === 3 ? image.bytes('cmdline_sha384', DIGEST_BYTES) : commandLineOf(image),
    initrd: image.bytes('initrd_sha384', DIGEST_BYTES),
    mrtd: { singlePass: mrtd.bytes('single_pass', DIGEST_BYTES), twoPass: mrtd.bytes('two_pass', DIGEST_BYTES) },
    memory: parseFirmwareMemory(firmware.bytes('td_hob', null)),
  };
}

function commandLineOf(image: ImageFields): Uint8Array {
  const text = image.text('cmdline');
  if (Buffer.from(text).length > MAX_COMMAND_LINE_BYTES)
    throw image.refusal('cmdline', `is longer than ${MAX_COMMAND_LINE_BYTES} bytes`);
  assertRootfsPinned(text);
  return commandLineDigest(text);
}
