import { sha256 } from '../../lib/crypto/sha256.ts';
import { littleEndian } from './little-endian.ts';
import { notVerifiable } from './refusals.ts';
import { sha384 } from './sha384.ts';
import type { FirmwareSection, SnpImage, SnpMachine } from './snp-document.ts';

const PAGE = 4096;
/** Guest address that the processor uses for the saved state of every virtual processor. */
const STATE_ADDRESS = 0xffff_ffff_f000;
const FIRST_START = 0xffff_fff0;
const NO_CONTENT = new Uint8Array(48);

/** Page types of the launch digest. */
export const DATA = 1;
const STATE = 2;
const ZERO = 3;
const SECRETS = 5;
const CPUID = 6;

const HASH_TABLE = guid('06d63894224fc94cb479a793d411fd21');
const COMMAND_LINE = guid('d82dd09720bd944caa78e7714d36ab2a');
const INITRD = guid('31f7ba442f3ad74b9af141e29169781d');
const KERNEL = guid('3794e74dd2ab7f42b835d5b172d2045b');

/**
 * The launch digest of an image on a machine: MEASUREMENT of its SEV-SNP report, 48 bytes (notes/image-measurement.md
 * section 4.2).
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE when the kernel hashes do not fit into their page
 */
export function snpLaunchDigest(image: SnpImage, { vcpus, signature, features }: SnpMachine): Uint8Array {
  let digest = image.firmware;
  const add = (content: Uint8Array, type: number, address: number): void => {
    digest = addPage(digest, content, type, address);
  };
  const hashes = sha384(hashPage(image));
  for (const section of image.sections) addSection(section, hashes, add);
  const first = sha384(processorState(FIRST_START, signature, features));
  const others = sha384(processorState(image.resetAddress, signature, features));
  for (let i = 0; i < vcpus; i++) add(i === 0 ? first : others, STATE, STATE_ADDRESS);
  return digest;
}

/** The launch digest after one more page, whose content has the SHA-384 digest `content`. */
export function addPage(digest: Uint8Array, content: Uint8Array, type: number, address: number): Uint8Array {
  return sha384(digest, content, Uint8Array.of(0x70, 0, type, 0, 0, 0, 0, 0), littleEndian(address, 8));
}

function addSection(
  { address, size, type }: FirmwareSection,
  hashes: Uint8Array,
  add: (content: Uint8Array, type: number, address: number) => void,
): void {
  switch (type) {
    case 2:
      return add(NO_CONTENT, SECRETS, address);
    case 3:
      return add(NO_CONTENT, CPUID, address);
    case 16:
      return add(hashes, DATA, address);
    default:
      for (let at = 0; at < size; at += PAGE) add(NO_CONTENT, ZERO, address + at);
  }
}

/** The page in which QEMU tells the firmware which kernel, initrd and command line to accept. */
function hashPage({ commandLine, initrd, kernel, hashesAddress }: SnpImage): Uint8Array {
  const entry = (name: Uint8Array, hash: Uint8Array): Uint8Array => Buffer.concat([name, Uint8Array.of(50, 0), hash]);
  const table = Buffer.concat([
    HASH_TABLE,
    Uint8Array.of(168, 0),
    entry(COMMAND_LINE, sha256(commandLine, '\0')),
    entry(INITRD, initrd),
    entry(KERNEL, kernel),
  ]);
  const page = new Uint8Array(PAGE);
  const offset = hashesAddress % PAGE;
  if (offset + 176 > PAGE) throw notVerifiable('the kernel hashes do not fit into their page');
  page.set(table, offset);
  return page;
}

/** Saved state (VMSA) of a virtual processor that starts at `start`, as KVM sets it. */
function processorState(start: number, signature: number, features: number): Uint8Array {
  const page = new Uint8Array(PAGE);
  const put = (offset: number, value: number, size: number): void => page.set(littleEndian(value, size), offset);
  const segment = (offset: number, attributes: number): void => {
    put(offset + 2, attributes, 2);
    put(offset + 4, 0xffff, 4);
  };
  for (const data of [0x00, 0x20, 0x30, 0x40, 0x50]) segment(data, 0x93);
  segment(0x10, 0x9b);
  put(0x10, 0xf000, 2);
  put(0x18, start - (start % 0x1_0000), 8);
  segment(0x60, 0);
  segment(0x70, 0x82);
  segment(0x80, 0);
  segment(0x90, 0x8b);
  put(0x0d0, 0x1000, 8); // EFER
  put(0x148, 0x40, 8); // CR4
  put(0x158, 0x10, 8); // CR0
  put(0x160, 0x400, 8); // DR7
  put(0x168, 0xffff_0ff0, 8); // DR6
  put(0x170, 2, 8); // RFLAGS
  put(0x178, start % 0x1_0000, 8); // RIP
  page.set([6, 4, 7, 0, 6, 4, 7, 0], 0x268); // PAT
  put(0x310, signature, 8); // RDX
  put(0x3b0, features, 8);
  put(0x3e8, 1, 8); // XCR0
  put(0x408, 0x1f80, 4); // MXCSR
  put(0x410, 0x037f, 2); // FCW
  return page;
}

function guid(digits: string): Uint8Array {
  return new Uint8Array(Buffer.from(digits, 'hex'));
}
