import { crc32 } from 'node:zlib';
import { ByteSource } from '../../src/attestation/launch/image-files/byte-source.ts';
import { EfiProgram } from '../../src/attestation/launch/image-files/efi-program.ts';
import { readFatFiles } from '../../src/attestation/launch/image-files/fat-files.ts';
import { gcpRegisters, readGcpDisk } from '../../src/attestation/launch/image-files/gcp-disk.ts';
import { readPartitionTable } from '../../src/attestation/launch/image-files/partition-table.ts';
import { stubEvents } from '../../src/attestation/launch/image-files/systemd-stub.ts';
import { anyOf, checkBounded, sameBytes } from '../engine/properties.ts';
import { check, type StructuredMutator, type Target } from '../engine/target.ts';

const REFUSALS = new Set(['IMAGE_NOT_VERIFIABLE']);
/** The seed's table has its header in the second sector, and its entries in the third. */
const TABLE_END = 1536;

/** Changes a byte of the partition table, and makes its checksums right again. */
const mutateTable: StructuredMutator = (input, random) => {
  if (input.length < TABLE_END) return null;
  const disk = Buffer.from(input);
  const header = disk.subarray(512, 604);
  const entries = disk.subarray(1024, TABLE_END);
  const part = random.pick([header, entries]);
  part[random.below(part.length)] = random.below(256);
  header.writeUInt32LE(crc32(entries), 88);
  header.writeUInt32LE(crc32(header.fill(0, 16, 20)), 16);
  return disk;
};

/** Changes a byte, and leaves every structure at its offset. */
const mutateInPlace: StructuredMutator = (input, random) => {
  if (input.length === 0) return null;
  return input.with(random.below(input.length), random.pick([0, 1, 2, 0xff, random.below(256)]));
};

/** Boot disks for GCP, and their file systems and kernel images alone. */
export const target: Target = {
  maxLength: 1 << 14,
  refusals: REFUSALS,
  dictionary: ['.profile', '.dtbauto', '.linux\0\0', 'LOADER     '].map((text) => Buffer.from(text, 'latin1')),
  mutators: [mutateTable, mutateInPlace],
  run: (input) => {
    const source = new ByteSource('the input', input.length, (offset, length) => {
      check(offset >= 0 && length >= 0 && offset + length <= input.length, 'every read is within the input');
      return Buffer.from(input.subarray(offset, offset + length));
    });
    anyOf(REFUSALS, [() => readDisk(source), () => readFiles(source, input), () => readUki(source)]);
  },
};

function readDisk(disk: ByteSource): void {
  const uki = readFatFiles(readPartitionTable(disk).bootPartition).get('efi/boot/bootx64.efi');
  const digest = uki === undefined ? new Uint8Array(32) : new EfiProgram(uki).authenticode().sha256;
  gcpRegisters(readGcpDisk(disk, digest));
}

function readFiles(partition: ByteSource, input: Uint8Array): void {
  const contents = [...readFatFiles(partition).values()].map((file) => {
    const whole = file.read(0, file.size);
    const half = Math.floor(file.size / 2);
    check(whole.length === file.size, 'a file has its size');
    check(sameBytes(file.read(half, file.size - half), whole.subarray(half)), 'a part reads as in the whole file');
    return whole;
  });
  checkBounded(contents, input);
}

function readUki(file: ByteSource): void {
  const uki = new EfiProgram(file);
  uki.authenticode();
  stubEvents(uki);
}
