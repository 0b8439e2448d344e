import { crc32 } from 'node:zlib';
import { expect, it } from 'vitest';
import { ByteSource } from '../../../../src/attestation/launch/image-files/byte-source.ts';
import { gcpRegisters, readGcpDisk } from '../../../../src/attestation/launch/image-files/gcp-disk.ts';
import { smallDisk } from '../../../support/images/small-disk.ts';
import { plainAuthenticode, ukiOnDisk } from '../../../support/images/small-uki.ts';
import { refusedWith } from '../../../support/refused-with.ts';
import { unhex, vectorJson } from '../../../support/vectors.ts';

const DIGEST = unhex(plainAuthenticode(ukiOnDisk()));
const EXPECTED = vectorJson<{ readonly rtmr2: string }>('images/gcp/fat12.json');
const HEADER = 512;
const ENTRIES = 1024;
const PARTITION = 34 * 512;

type Damage = (disk: Buffer) => unknown;

const read = (disk: Buffer) => readGcpDisk(ByteSource.of('disk.raw', disk), DIGEST);
const ukiEntry = (disk: Buffer): number => disk.indexOf('BOOTX64 EFI');
const repeatPartition = (disk: Buffer): Buffer => disk.copyWithin(ENTRIES + 128, ENTRIES, ENTRIES + 128);

function withChecksums(damage: Damage): Damage {
  return (disk) => {
    damage(disk);
    const header = disk.subarray(HEADER, HEADER + 92).fill(0, 16, 20);
    header.writeUInt32LE(crc32(disk.subarray(ENTRIES, PARTITION)), 88);
    header.writeUInt32LE(crc32(header), 16);
  };
}

it('computes the registers of a disk whose kernel image lies in pieces', () => {
  expect(gcpRegisters(read(smallDisk()))).toEqual(EXPECTED);
});

it.each(['fat16', 'fat32'])('reads a small part of a disk with %s', (name) => {
  const bytes = smallDisk(name);
  let total = 0;
  const disk = new ByteSource('disk.raw', bytes.length, (offset, length) => {
    total += length;
    return bytes.subarray(offset, offset + length);
  });
  expect(gcpRegisters(readGcpDisk(disk, DIGEST)).rtmr2).toBe(EXPECTED.rtmr2);
  expect(total).toBeLessThan(bytes.length / 20);
});

it.each(['loader/addons/a.addon.efi', 'loader/credentials/b.cred', 'efi/boot/bootx64.efi.extra.d/c.sysext.raw'])(
  'refuses a disk with %s, and names the file',
  (path) => expect(() => read(smallDisk('additions'))).toThrow(refusedWith('IMAGE_NOT_VERIFIABLE', path)),
);

it.each<[string, Damage]>([
  ['no GUID partition table', (disk) => disk.fill(0, HEADER, ENTRIES)],
  ['no GUID partition table', (disk) => disk.fill(0, 0, HEADER)],
  ['header with a wrong checksum', (disk) => disk.writeUInt8(9, HEADER + 40)],
  ['entries with a wrong checksum', (disk) => disk.writeUInt8(9, ENTRIES + 60)],
  ['more than 1024 GPT entries', withChecksums((disk) => disk.writeUInt32LE(2 ** 31, HEADER + 80))],
  ['disk.raw is cut short', withChecksums((disk) => disk.fill(0xff, ENTRIES + 40, ENTRIES + 48))],
  ['no EFI system partition', withChecksums((disk) => disk.writeUInt8(9, ENTRIES))],
  ['several EFI system partitions', withChecksums(repeatPartition)],
  ['a bootable partition before', withChecksums((disk) => repeatPartition(disk).writeUInt8(9, ENTRIES))],
  ['no FAT file system', (disk) => disk.writeUInt8(0, PARTITION + 13)],
  ['has no efi/boot/bootx64.efi', (disk) => disk.write('X', ukiEntry(disk))],
  ['bootx64.efi twice', (disk) => disk.copyWithin(ukiEntry(disk) + 32, ukiEntry(disk), ukiEntry(disk) + 32)],
  ['a slash', (disk) => disk.write('/', ukiEntry(disk))],
  ['a cluster that does not exist', (disk) => disk.writeUInt16LE(4000, ukiEntry(disk) + 26)],
  ['a cluster of efi/boot is used twice', (disk) => disk.writeUInt16LE(2, disk.indexOf('BOOT       ') + 26)],
  ['bootx64.efi is cut short', (disk) => disk.writeUInt32LE(2 ** 31, ukiEntry(disk) + 28)],
])('refuses a damaged disk: %s', (cause, damage) => {
  const disk = smallDisk();
  damage(disk);
  expect(() => read(disk)).toThrow(refusedWith('IMAGE_NOT_VERIFIABLE', cause));
});
