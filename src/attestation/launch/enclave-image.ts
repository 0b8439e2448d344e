import { createHash, type Hash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { registerOf } from './sha384.ts';
import { notVerifiable } from './refusals.ts';

/** PCR0, PCR1 and PCR2 of a Nitro Enclave, 48 bytes each: the whole image, kernel and first RAM disk, the rest. */
export type EnclaveRegisters = readonly [Uint8Array, Uint8Array, Uint8Array];

// Enclave image format (EIF) versions 2 to 4, all numbers big-endian:
// magic[4] version u16 flags u16 memory u64 cpus u64 reserved u16 sections u16 offsets u64[32] sizes u64[32] unused u32
// crc32 u32, then each section: type u16 flags u16 size u64 data[size].
const HEADER_BYTES = 548;
const SECTION_HEADER_BYTES = 12;
const MAX_SECTIONS = 32;
const OFFSETS_AT = 28;
const SIZES_AT = OFFSETS_AT + 8 * MAX_SECTIONS;
const CRC_AT = HEADER_BYTES - 4;
const MAGIC = '.eif';
/** The first one with a checksum, and the newest. */
const VERSIONS = [2, 4] as const;
/** The processor architecture. Newer flags change how an image is measured. */
const KNOWN_FLAGS = 1;

const SECTION = { kernel: 1, commandLine: 2, ramDisk: 3, signature: 4, metadata: 5 } as const;

/** Computes the registers of an enclave from its image file, which may come in pieces of any size. */
export class EnclaveImageReader {
  readonly #hashes = [createHash('sha384'), createHash('sha384'), createHash('sha384')] as const;
  /** The header of the file or of a section, as far as it has come. */
  readonly #header = Buffer.alloc(HEADER_BYTES);
  #filled = 0;
  #wanted = HEADER_BYTES;
  #file: Buffer | null = null;
  #crc = 0;
  #position = 0;
  #sections = 0;
  #ramDisks = 0;
  /** Bytes of the section that are still to come, and what they are part of. */
  #left = 0;
  #measuring: readonly Hash[] = [];

  /** @throws AppraisalError IMAGE_NOT_VERIFIABLE */
  read(chunk: Uint8Array): void {
    for (let at = 0; at < chunk.length;) {
      const part = chunk.subarray(at, at + (this.#left > 0 ? this.#left : this.#wanted - this.#filled));
      at += part.length;
      this.#position += part.length;
      if (this.#left > 0) {
        this.#left -= part.length;
        this.#crc = crc32(part, this.#crc);
        for (const hash of this.#measuring) hash.update(part);
      } else {
        this.#header.set(part, this.#filled);
        this.#filled += part.length;
        if (this.#filled === this.#wanted) this.#begin(this.#header.subarray(0, this.#wanted));
      }
    }
  }

  /** @throws AppraisalError IMAGE_NOT_VERIFIABLE when the file is cut off or damaged */
  end(): EnclaveRegisters {
    if (this.#file === null || this.#left > 0 || this.#filled > 0 || this.#sections < this.#file.readUInt16BE(26))
      throw notVerifiable('the enclave image is cut off');
    if (this.#file.readUInt32BE(CRC_AT) !== this.#crc) throw notVerifiable('the enclave image has a wrong checksum');
    const [whole, boot, rest] = this.#hashes;
    return [register(whole), register(boot), register(rest)];
  }

  #begin(header: Buffer): void {
    this.#filled = 0;
    this.#wanted = SECTION_HEADER_BYTES;
    if (this.#file === null) {
      this.#file = checkedHeader(Buffer.from(header));
      this.#crc = crc32(header.subarray(0, CRC_AT));
    } else {
      this.#crc = crc32(header, this.#crc);
      this.#beginSection(this.#file, header);
    }
  }

  #beginSection(file: Buffer, header: Buffer): void {
    const index = this.#sections++;
    const size = header.readBigUInt64BE(4);
    // The hypervisor goes by the table in the header of the file, this reader by what follows.
    const start = BigInt(this.#position - SECTION_HEADER_BYTES);
    if (
      index >= file.readUInt16BE(26) ||
      file.readBigUInt64BE(SIZES_AT + 8 * index) !== size ||
      file.readBigUInt64BE(OFFSETS_AT + 8 * index) !== start
    )
      throw notVerifiable('the enclave image has other sections than its header says');
    this.#left = Number(size);
    this.#measuring = this.#measuredIn(header.readUInt16BE(0));
  }

  #measuredIn(type: number): readonly Hash[] {
    const [whole, boot, rest] = this.#hashes;
    switch (type) {
      case SECTION.kernel:
      case SECTION.commandLine:
        return [whole, boot];
      case SECTION.ramDisk:
        return [whole, this.#ramDisks++ === 0 ? boot : rest];
      case SECTION.signature:
      case SECTION.metadata:
        return [];
      default:
        throw notVerifiable(`the enclave image has a section of unknown type ${type}`);
    }
  }
}

function register(hash: Hash): Uint8Array {
  return registerOf([hash.digest()]);
}

function checkedHeader(header: Buffer): Buffer {
  if (header.toString('latin1', 0, 4) !== MAGIC) throw notVerifiable('this is no enclave image (EIF)');
  const [version, flags, sections] = [4, 6, 26].map((at) => header.readUInt16BE(at)) as [number, number, number];
  if (version < VERSIONS[0] || version > VERSIONS[1])
    throw notVerifiable(`the enclave image has version ${version}; ${VERSIONS.join(' to ')} are known`);
  if ((flags & ~KNOWN_FLAGS) !== 0)
    throw notVerifiable('the enclave image has flags that change its measurements: use `nitro-cli describe-eif`');
  if (sections > MAX_SECTIONS) throw notVerifiable(`the enclave image has more than ${MAX_SECTIONS} sections`);
  return header;
}
