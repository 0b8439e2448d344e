// Where a FAT file system keeps the bytes of its files and folders (Microsoft's FAT specification, sections 3 and 4).
import { ByteSource } from './byte-source.ts';

const SECTOR_SIZES = [512, 1024, 2048, 4096];
const SECTORS_PER_CLUSTER = [1, 2, 4, 8, 16, 32, 64, 128];
const FIRST_CLUSTER = 2;
const MAX_FAT12_CLUSTERS = 4084;
/** 2 GiB in the smallest clusters. The table of that many takes 16 MiB of memory. */
const MAX_CLUSTERS = 2 ** 22;
const END_OF_CHAIN = { 12: 0xff8, 16: 0xfff8, 32: 0x0fff_fff8 };

export const DIRECTORY_ENTRY_BYTES = 32;

export class FatClusters {
  readonly bits: 12 | 16 | 32;
  readonly rootFolder: ByteSource;
  readonly #table: Buffer;
  readonly #data: ByteSource;
  readonly #clusterBytes: number;
  /** Each cluster belongs to one chain, which bounds the work for the whole file system. */
  readonly #isTaken: Uint8Array;

  /** @throws AppraisalError IMAGE_NOT_VERIFIABLE */
  constructor(partition: ByteSource) {
    const boot = partition.read(0, 48);
    const sectorBytes = boot.readUInt16LE(11);
    const clusterSectors = boot.readUInt8(13);
    const tableStart = boot.readUInt16LE(14) * sectorBytes;
    const tableCopies = boot.readUInt8(16);
    const hasKnownSizes = SECTOR_SIZES.includes(sectorBytes) && SECTORS_PER_CLUSTER.includes(clusterSectors);
    if (!hasKnownSizes || tableStart === 0 || tableCopies === 0) throw partition.refusal('has no FAT file system');

    const isFat32 = boot.readUInt16LE(22) === 0;
    const tableBytes = (isFat32 ? boot.readUInt32LE(36) : boot.readUInt16LE(22)) * sectorBytes;
    const rootStart = tableStart + tableCopies * tableBytes;
    const rootBytes = isFat32 ? 0 : boot.readUInt16LE(17) * DIRECTORY_ENTRY_BYTES;
    const dataStart = rootStart + Math.ceil(rootBytes / sectorBytes) * sectorBytes;
    const totalBytes = (boot.readUInt16LE(19) || boot.readUInt32LE(32)) * sectorBytes;
    this.#data = partition.part(dataStart, totalBytes - dataStart);
    this.#clusterBytes = clusterSectors * sectorBytes;

    const count = Math.floor(this.#data.size / this.#clusterBytes);
    if (count > MAX_CLUSTERS) throw partition.refusal(`has more than ${MAX_CLUSTERS} clusters`);
    if (isFat32) this.bits = 32;
    else this.bits = count > MAX_FAT12_CLUSTERS ? 16 : 12;
    this.#isTaken = new Uint8Array(FIRST_CLUSTER + count);
    const table = partition.part(tableStart, tableBytes, 'the file allocation table');
    this.#table = table.read(0, Math.ceil((this.#isTaken.length * this.bits) / 8));
    this.rootFolder = isFat32
      ? this.takeChain(boot.readUInt32LE(44), partition.name)
      : partition.part(rootStart, rootBytes);
  }

  /**
   * The whole clusters of one file or folder.
   * @throws AppraisalError IMAGE_NOT_VERIFIABLE for a chain that is broken, loops or meets one that was taken before
   */
  takeChain(first: number, name: string): ByteSource {
    const chain: number[] = [];
    for (let cluster = first; cluster < END_OF_CHAIN[this.bits]; cluster = this.#after(cluster)) {
      if (cluster < FIRST_CLUSTER || cluster >= this.#isTaken.length)
        throw this.#data.refusal(`is damaged: ${name} has a cluster that does not exist`);
      if (this.#isTaken[cluster] === 1) throw this.#data.refusal(`is damaged: a cluster of ${name} is used twice`);
      this.#isTaken[cluster] = 1;
      chain.push(cluster);
    }
    return new ByteSource(name, chain.length * this.#clusterBytes, (offset, length) =>
      this.#read(chain, offset, length),
    );
  }

  #after(cluster: number): number {
    if (this.bits === 32) return this.#table.readUInt32LE(cluster * 4) & 0x0fff_ffff;
    if (this.bits === 16) return this.#table.readUInt16LE(cluster * 2);
    const pair = this.#table.readUInt16LE(Math.floor(cluster * 1.5));
    return cluster % 2 === 0 ? pair & 0xfff : pair >> 4;
  }

  /** Neighbouring clusters are read at once. */
  #read(chain: readonly number[], offset: number, length: number): Buffer {
    const size = this.#clusterBytes;
    const runs: { readonly first: number; count: number }[] = [];
    for (const cluster of chain.slice(Math.floor(offset / size), Math.ceil((offset + length) / size))) {
      const last = runs.at(-1);
      if (last !== undefined && last.first + last.count === cluster) last.count++;
      else runs.push({ first: cluster, count: 1 });
    }
    const pieces = runs.map(({ first, count }) => this.#data.read((first - FIRST_CLUSTER) * size, count * size));
    const start = offset % size;
    return Buffer.concat(pieces).subarray(start, start + length);
  }
}
