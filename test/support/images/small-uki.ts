// PE files with the structure of a unified kernel image, and no code.
import { createHash } from 'node:crypto';

export type SectionOf = readonly [name: string, content: Uint8Array | string, loadedSize?: number];

/** Offsets in every file of `peFile`. */
export const PE = { machine: 68, sectionCount: 70, version: 132, checksum: 152, signatures: 232, sections: 328 };
const ALIGNMENT = 16;

export function peFile(sections: readonly SectionOf[]): Buffer {
  const headers = Buffer.alloc(PE.sections + 40 * sections.length);
  headers.write('MZ');
  headers.writeUInt32LE(64, 60);
  headers.write('PE', 64);
  headers.writeUInt16LE(0x8664, PE.machine);
  headers.writeUInt16LE(sections.length, PE.sectionCount);
  headers.writeUInt16LE(240, 84); // size of the optional header
  headers.writeUInt16LE(0x20b, 88); // PE32+
  headers.writeUInt16LE(3, PE.version);
  headers.writeUInt32LE(headers.length, 148);
  headers.writeUInt32LE(16, 196); // number of directories
  let offset = headers.length;
  const contents = sections.map(([name, content, loadedSize = content.length], index) => {
    const stored = Buffer.concat([Buffer.from(content)], Math.ceil(content.length / ALIGNMENT) * ALIGNMENT);
    const header = headers.subarray(PE.sections + 40 * index);
    header.write(name);
    header.writeUInt32LE(loadedSize, 8);
    header.writeUInt32LE(stored.length, 16);
    header.writeUInt32LE(offset, 20);
    offset += stored.length;
    return stored;
  });
  return Buffer.concat([headers, ...contents]);
}

/** Right only for an unsigned file without gaps, such as those of `peFile`. */
export function plainAuthenticode(file: Buffer, hash: 'sha256' | 'sha384' = 'sha256'): string {
  return createHash(hash)
    .update(file.subarray(0, PE.checksum))
    .update(file.subarray(PE.checksum + 4, PE.signatures))
    .update(file.subarray(PE.signatures + 8))
    .digest('hex');
}

export const SMALL_KERNEL = peFile([['.text', 'kernel']]);

export function smallUki(stubVersion: string, ...sections: readonly SectionOf[]): Buffer {
  return peFile([['.sdmagic', `#### LoaderInfo: systemd-stub ${stubVersion} ####`], ...sections]);
}

/** The UKI on the disks of test/vectors/images/gcp. Another version of three digits changes only those bytes. */
export function ukiOnDisk(stubVersion = '257'): Buffer {
  return smallUki(stubVersion, ['.cmdline', 'quiet'], ['.initrd', 'initrd '.repeat(200)], ['.linux', SMALL_KERNEL]);
}
