// Boot disks with the layout of dstack's images for GCP, made by the tools that make those: sgdisk, mkfs.vfat and mcopy.
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

export type Files = Readonly<Record<string, Uint8Array | string>>;

export const UKI_PATH = 'EFI/BOOT/BOOTX64.EFI';
const MIB = 2 ** 20;
const BOOT_MIB = 256;
const guid = (last: number): string => `d5acc000-0000-4000-8000-00000000000${last}`;

export function tool(program: string, ...args: string[]): void {
  execFileSync(program, args, { stdio: 'pipe', env: { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin` } });
}

export function writeTree(folder: string, files: Files): void {
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), content, { mode: 0o755 });
  }
}

/** Makes a sparse file with an empty boot partition and an empty root partition. */
export function partitionDisk(disk: string, rootMib: number): void {
  writeFileSync(disk, '');
  truncateSync(disk, (1 + BOOT_MIB + rootMib + 1) * MIB);
  const partition = (number: number, mib: number, type: string, id: string, name: string): string[] => [
    `--new=${number}:0:+${mib}M`,
    `--typecode=${number}:${type}`,
    `--partition-guid=${number}:${id}`,
    `--change-name=${number}:${name}`,
  ];
  const boot = partition(1, BOOT_MIB, 'ef00', guid(2), 'EFI System Partition');
  const root = partition(2, rootMib, '8300', guid(1), 'dstack-rootfs');
  tool('sgdisk', `--disk-guid=${guid(0)}`, ...boot, ...root, disk);
}

export function fillBootPartition(disk: string, files: Files): void {
  const tree = mkdtempSync(`${disk}-files-`);
  writeTree(tree, files);
  tool('mkfs.vfat', '--invariant', '-F32', '-s1', '-nDSTACKEFI', '--offset=2048', disk, String(BOOT_MIB * 1024));
  tool('mcopy', '-s', '-i', `${disk}@@1M`, ...readdirSync(tree).map((name) => join(tree, name)), '::');
  rmSync(tree, { recursive: true });
}

export function fillRootPartition(disk: string, folder: string, rootMib: number): void {
  tool('mkfs.ext4', '-qF', '-d', folder, '-E', `nodiscard,offset=${(1 + BOOT_MIB) * MIB}`, disk, `${rootMib}M`);
}
