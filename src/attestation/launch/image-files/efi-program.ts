// A program for UEFI on x86-64, in Microsoft's PE format.
import { type ByteSource, type Digests, digestsOf } from './byte-source.ts';

const X86_64 = 0x8664;
const PE32_PLUS = 0x20b;
const FILE_HEADER_BYTES = 24;
const SECTION_HEADER_BYTES = 40;
/** As in Windows. A UKI has about fifteen. */
const MAX_SECTIONS = 96;
/** Offsets in the optional header. */
const CHECKSUM = 64;
const DIRECTORY_COUNT = 108;
const SIGNATURE_DIRECTORY = 144;
const SIGNATURE_DIRECTORY_INDEX = 4;

export interface Section {
  readonly name: string;
  readonly fileOffset: number;
  /** Its bytes in the file. */
  readonly stored: ByteSource;
  /** Firmware cuts the stored bytes to this size, or adds zeros. */
  readonly loadedSize: number;
}

export class EfiProgram {
  readonly file: ByteSource;
  readonly majorVersion: number;
  /** In the order of their table. */
  readonly sections: readonly Section[];
  readonly #optionalStart: number;
  readonly #optional: Buffer;

  /** @throws AppraisalError IMAGE_NOT_VERIFIABLE */
  constructor(file: ByteSource) {
    const dos = file.read(0, 64);
    if (dos.toString('latin1', 0, 2) !== 'MZ') throw file.refusal('is not a PE file');
    const start = dos.readUInt32LE(60);
    const header = file.read(start, FILE_HEADER_BYTES);
    if (header.toString('latin1', 0, 4) !== 'PE\0\0') throw file.refusal('is not a PE file');
    this.file = file;
    this.#optionalStart = start + FILE_HEADER_BYTES;
    this.#optional = file.read(this.#optionalStart, SIGNATURE_DIRECTORY + 8);
    if (header.readUInt16LE(4) !== X86_64 || this.#optional.readUInt16LE(0) !== PE32_PLUS)
      throw file.refusal('is not a program for x86-64');
    this.majorVersion = this.#optional.readUInt16LE(44);

    const count = header.readUInt16LE(6);
    if (count > MAX_SECTIONS) throw file.refusal(`has more than ${MAX_SECTIONS} sections`);
    const table = this.#optionalStart + header.readUInt16LE(20);
    this.sections = Array.from({ length: count }, (_, index) =>
      readSection(file, table + index * SECTION_HEADER_BYTES),
    );
  }

  /**
   * The digest that firmware measures: all but the checksum and the signatures. Unlike a signing tool, and unlike
   * kernel.ts, firmware adds no padding, and hashes the bytes after the last section of an unsigned file too.
   * @throws AppraisalError IMAGE_NOT_VERIFIABLE
   */
  authenticode(): Digests {
    const between = (start: number, end: number): ByteSource => this.file.part(start, end - start);
    const checksum = this.#optionalStart + CHECKSUM;
    const directory = this.#optionalStart + SIGNATURE_DIRECTORY;
    const headersEnd = this.#optional.readUInt32LE(60);
    const hasDirectory = this.#optional.readUInt32LE(DIRECTORY_COUNT) > SIGNATURE_DIRECTORY_INDEX;
    const afterChecksum = hasDirectory
      ? [between(checksum + 4, directory), between(directory + 8, headersEnd)]
      : [between(checksum + 4, headersEnd)];
    const sections = this.sections.toSorted((a, b) => a.fileOffset - b.fileOffset).map(({ stored }) => stored);

    const covered = sections.reduce((sum, { size }) => sum + size, headersEnd);
    if (covered > this.file.size) throw this.file.refusal('has sections that overlap');
    const signatureBytes = hasDirectory ? this.#optional.readUInt32LE(SIGNATURE_DIRECTORY + 4) : 0;
    const rest = covered < this.file.size ? [between(covered, this.file.size - signatureBytes)] : [];
    return digestsOf(between(0, checksum), ...afterChecksum, ...sections, ...rest);
  }
}

function readSection(file: ByteSource, offset: number): Section {
  const header = file.read(offset, SECTION_HEADER_BYTES);
  const [name = ''] = header.toString('latin1', 0, 8).split('\0', 1);
  const storedSize = header.readUInt32LE(16);
  const fileOffset = storedSize === 0 ? 0 : header.readUInt32LE(20);
  const stored = file.part(fileOffset, storedSize, `the section ${name} of ${file.name}`);
  return { name, fileOffset, stored, loadedSize: header.readUInt32LE(8) };
}
