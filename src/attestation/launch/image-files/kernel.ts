import { notVerifiable } from '../refusals.ts';
import { sha384 } from '../sha384.ts';
import { SPLIT_FROM } from '../td-hob.ts';

const LEAST_BYTES = 4096;
/** As in Windows; Linux kernels have fewer than ten. */
const MAX_SECTIONS = 96;
const LOW_MEMORY = 0x8000_0000;
/** Memory that QEMU keeps free above the initrd. */
const RESERVED = 0x2_8000;
const DEFAULT_HIGHEST = 0x37ff_ffff;

export interface KernelMachine {
  /** Bytes. */
  readonly initrdSize: number;
  readonly memorySize: number;
}

/**
 * SHA-384 Authenticode digest of a kernel as the firmware measures it: QEMU has written into its header where command
 * line and initrd are (notes/image-measurement.md section 3.5).
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE for a file that is not a Linux kernel with EFI stub, or does not fit
 */
export function kernelDigest(file: Uint8Array, machine: KernelMachine): Uint8Array {
  if (file.length < LEAST_BYTES) throw malformed('is too short');
  const patched = Uint8Array.from(file);
  patchHeader(patched, machine);
  return authenticode(patched);
}

/** The same digest of the file as shipped. @throws as `kernelDigest` */
export function unpatchedKernelDigest(file: Uint8Array): Uint8Array {
  if (file.length < LEAST_BYTES) throw malformed('is too short');
  return authenticode(file);
}

function patchHeader(file: Uint8Array, { initrdSize, memorySize }: KernelMachine): void {
  const view = new DataView(file.buffer);
  const protocol = view.getUint16(0x206, true);
  const isHigh = protocol >= 0x200 && (view.getUint8(0x211) & 1) !== 0;
  const [real, commandLine] = isHigh ? [0x1_0000, 0x2_0000] : [0x9_0000, 0x9_a000];
  if (protocol >= 0x200) view.setUint8(0x210, 0xb0);
  if (protocol >= 0x201) {
    view.setUint8(0x211, view.getUint8(0x211) | 0x80);
    view.setUint32(0x224, commandLine - real - 0x200, true);
  }
  if (protocol >= 0x202) view.setUint32(0x228, commandLine, true);
  else {
    view.setUint16(0x20, 0xa33f, true);
    view.setUint16(0x22, commandLine - real, true);
  }
  if (initrdSize === 0) return;
  if (protocol < 0x200) throw malformed('is too old for an initrd');
  const available = (memorySize < SPLIT_FROM ? memorySize : LOW_MEMORY) - RESERVED;
  const highest = Math.min(highestInitrd(view, protocol), available - 1);
  if (initrdSize >= highest) throw malformed('and its initrd do not fit into the memory');
  view.setUint32(0x218, Math.floor((highest - initrdSize) / 4096) * 4096, true);
  view.setUint32(0x21c, initrdSize, true);
}

/** Highest address that the kernel accepts for its initrd. */
function highestInitrd(view: DataView, protocol: number): number {
  if (protocol >= 0x20c) return (view.getUint16(0x236, true) & 0x40) === 0 ? DEFAULT_HIGHEST : 0xffff_ffff;
  return (protocol >= 0x203 ? view.getUint32(0x22c, true) : 0) || DEFAULT_HIGHEST;
}

/** Hashes a PE file without its checksum and signatures. */
function authenticode(file: Uint8Array): Uint8Array {
  const view = new DataView(file.buffer, file.byteOffset, file.byteLength);
  const at = (offset: number, size: 2 | 4): number => {
    if (offset + size > file.length) throw malformed('ends within its PE header');
    return size === 2 ? view.getUint16(offset, true) : view.getUint32(offset, true);
  };
  const pe = at(0x3c, 4);
  if (at(pe, 4) !== 0x4550) throw malformed('is not a PE file');
  const optional = pe + 24;
  const certificates = optional + (at(optional, 2) === 0x20b ? 112 : 96) + 32;
  const headers = at(optional + 60, 4);
  const table = optional + at(pe + 20, 2);
  const count = at(pe + 6, 2);
  if (count > MAX_SECTIONS) throw malformed(`has more than ${MAX_SECTIONS} sections`);
  const sections = Array.from({ length: count }, (_, i) => ({
    size: at(table + 40 * i + 16, 4),
    offset: at(table + 40 * i + 20, 4),
  }))
    .filter(({ size }) => size > 0)
    .toSorted((a, b) => a.offset - b.offset);
  const parts = [
    file.subarray(0, optional + 64),
    file.subarray(optional + 68, certificates),
    file.subarray(certificates + 8, headers),
    ...sections.map(({ offset, size }) => file.subarray(offset, offset + size)),
  ];
  const hashed = sections.reduce((sum, { size }) => sum + size, headers);
  const [address, size] = [at(certificates, 4), at(certificates + 4, 4)];
  const signatures = address === 0 ? 0 : size;
  if (signatures > 0 && file.length - hashed > signatures) parts.push(file.subarray(hashed, file.length - signatures));
  return sha384(...parts, new Uint8Array((8 - (file.length % 8)) % 8));
}

function malformed(detail: string): Error {
  return notVerifiable(`the kernel ${detail}`);
}
