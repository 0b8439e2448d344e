// The GUID partition table (UEFI specification, chapter 5) of a disk with sectors of 512 bytes.
import { crc32 } from 'node:zlib';
import type { ByteSource } from './byte-source.ts';

const SECTOR = 512;
const HEADER_BYTES = 92;
const ENTRY_BYTES = 128;
/** Tools write 128. */
const MAX_ENTRIES = 1024;
const MBR_TYPE_OFFSETS = [450, 466, 482, 498];
const PROTECTIVE_TYPE = 0xee;
const BOOT_SIGNATURE = 0xaa55;
const UNUSED_TYPE = '00'.repeat(16);
const EFI_SYSTEM_TYPE = '28732ac11ff8d211ba4b00a0c93ec93b';

export interface PartitionTable {
  /** What the firmware measures: the header, the number of used entries, and those entries. */
  readonly event: Uint8Array;
  readonly bootPartition: ByteSource;
}

/** @throws AppraisalError IMAGE_NOT_VERIFIABLE unless the primary table is whole, and decides what is booted */
export function readPartitionTable(disk: ByteSource): PartitionTable {
  const header = readHeader(disk);
  const used = readEntries(disk, header).filter((entry) => typeOf(entry) !== UNUSED_TYPE);
  const count = Buffer.alloc(8);
  count.writeUInt32LE(used.length);
  return { event: Buffer.concat([header, count, ...used]), bootPartition: bootPartitionOf(disk, used) };
}

function readHeader(disk: ByteSource): Buffer {
  const mbr = disk.read(0, SECTOR);
  const header = disk.read(SECTOR, HEADER_BYTES);
  const isProtected = MBR_TYPE_OFFSETS.some((offset) => mbr[offset] === PROTECTIVE_TYPE);
  if (!isProtected || header.toString('latin1', 0, 8) !== 'EFI PART')
    throw disk.refusal('has no GUID partition table (GPT)');
  if (header.readUInt32LE(12) !== HEADER_BYTES || header.readBigUInt64LE(24) !== 1n)
    throw disk.refusal(`has a GPT header that is not a primary one of ${HEADER_BYTES} bytes`);
  const withoutChecksum = Buffer.from(header).fill(0, 16, 20);
  if (crc32(withoutChecksum) !== header.readUInt32LE(16)) throw disk.refusal('has a GPT header with a wrong checksum');
  return header;
}

function readEntries(disk: ByteSource, header: Buffer): readonly Buffer[] {
  const count = header.readUInt32LE(80);
  if (count > MAX_ENTRIES) throw disk.refusal(`has more than ${MAX_ENTRIES} GPT entries`);
  if (header.readUInt32LE(84) !== ENTRY_BYTES) throw disk.refusal(`has GPT entries of other than ${ENTRY_BYTES} bytes`);
  const entries = disk.read(Number(header.readBigUInt64LE(72)) * SECTOR, count * ENTRY_BYTES);
  if (crc32(entries) !== header.readUInt32LE(88)) throw disk.refusal('has GPT entries with a wrong checksum');
  return Array.from({ length: count }, (_, index) => entries.subarray(index * ENTRY_BYTES, (index + 1) * ENTRY_BYTES));
}

function bootPartitionOf(disk: ByteSource, entries: readonly Buffer[]): ByteSource {
  const partitions = entries.map((entry) => {
    const first = Number(entry.readBigUInt64LE(32));
    const last = Number(entry.readBigUInt64LE(40));
    const isBoot = typeOf(entry) === EFI_SYSTEM_TYPE;
    const name = isBoot ? 'the boot partition' : 'a partition';
    return { isBoot, content: disk.part(first * SECTOR, (last - first + 1) * SECTOR, name) };
  });
  const [boot, second] = partitions.filter(({ isBoot }) => isBoot);
  if (boot === undefined) throw disk.refusal('has no EFI system partition');
  if (second !== undefined) throw disk.refusal('has several EFI system partitions, so what it boots is unknown');
  // Firmware looks for a program on every FAT file system, whatever the type of its partition.
  const earlier = partitions.slice(0, partitions.indexOf(boot));
  if (earlier.some(({ content }) => content.read(SECTOR - 2, 2).readUInt16LE() === BOOT_SIGNATURE))
    throw disk.refusal('has a bootable partition before its EFI system partition, so what it boots is unknown');
  return boot.content;
}

function typeOf(entry: Buffer): string {
  return entry.toString('hex', 0, 16);
}
