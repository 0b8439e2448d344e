// Enclave image files of version 4. This shares no code with the product's reader, so that the two can disagree.
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';

/** What an enclave runs. The container image itself stays in the laptop's engine. */
export interface EnclaveImage {
  /** A tag that keeps the image's files in the engine. */
  readonly tag: string;
  readonly command: readonly string[];
  readonly environment: readonly string[];
}

const [HEADER_BYTES, SECTION_HEADER_BYTES, OFFSETS_AT, SIZES_AT, CRC_AT] = [548, 12, 28, 284, 544];
const [KERNEL, COMMAND_LINE, RAM_DISK] = [1, 2, 3];
const BOOT = [
  [KERNEL, 'kernel of an enclave'],
  [COMMAND_LINE, 'reboot=k panic=30 console=ttyS0'],
  [RAM_DISK, 'init and the driver of the NSM'],
] as const;

export function eifOf(image: EnclaveImage): Buffer {
  const header = Buffer.alloc(HEADER_BYTES);
  const sections = [...BOOT, [RAM_DISK, JSON.stringify(image)] as const];
  header.write('.eif');
  header.writeUInt16BE(4, 4);
  header.writeUInt16BE(sections.length, 26);
  let body = Buffer.alloc(0);
  for (const [index, [type, text]] of sections.entries()) {
    const [head, size] = [Buffer.alloc(SECTION_HEADER_BYTES), BigInt(Buffer.byteLength(text))];
    head.writeUInt16BE(type);
    head.writeBigUInt64BE(size, 4);
    header.writeBigUInt64BE(BigInt(HEADER_BYTES + body.length), OFFSETS_AT + 8 * index);
    header.writeBigUInt64BE(size, SIZES_AT + 8 * index);
    body = Buffer.concat([body, head, Buffer.from(text)]);
  }
  header.writeUInt32BE(crc32(body, crc32(header.subarray(0, CRC_AT))), CRC_AT);
  return Buffer.concat([header, body]);
}

/** @throws Error unless `eifOf` has written the file */
export function imageIn(eif: Buffer): EnclaveImage {
  const start = eif.indexOf('{"tag"');
  const image = start < 0 ? undefined : (JSON.parse(eif.toString('utf8', start)) as EnclaveImage);
  if (image === undefined || !eifOf(image).equals(eif)) throw new Error('this is no image file of this nitro-cli');
  return image;
}

const sha384 = (data: Uint8Array | string): Buffer => createHash('sha384').update(data).digest();

/** Hex. A register of zeros, extended once. */
export const extended = (data: Uint8Array): string => sha384(Buffer.concat([Buffer.alloc(48), data])).toString('hex');

export function measurementsOf(image: EnclaveImage): Readonly<Record<'PCR0' | 'PCR1' | 'PCR2', string>> {
  const [boot, rest] = [BOOT.map(([, text]) => text).join(''), JSON.stringify(image)];
  return { PCR0: extended(sha384(boot + rest)), PCR1: extended(sha384(boot)), PCR2: extended(sha384(rest)) };
}
