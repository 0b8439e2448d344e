// The folders and names of a FAT file system (Microsoft's FAT specification, sections 6 and 7).
import { ByteSource } from './byte-source.ts';
import { DIRECTORY_ENTRY_BYTES, FatClusters } from './fat-clusters.ts';

/** In all folders together, with deleted entries and the parts of long names. dstack's images have eight. */
const MAX_ENTRIES = 16_384;
const MAX_PATH_LENGTH = 260;
const END_OF_FOLDER = 0;
const DELETED = 0xe5;
const LONG_NAME = 0x0f;
const VOLUME_LABEL = 0x08;
const FOLDER = 0x10;

/**
 * Every file by its path, such as `efi/boot/bootx64.efi`. Paths are in lower case, because FAT ignores the case.
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE
 */
export function readFatFiles(partition: ByteSource): ReadonlyMap<string, ByteSource> {
  const clusters = new FatClusters(partition);
  const files = new Map<string, ByteSource>();
  const paths = new Set<string>();
  const folders = [{ prefix: '', content: clusters.rootFolder }];
  let entriesLeft = MAX_ENTRIES;
  // The loop also visits the folders that it appends.
  for (const { prefix, content } of folders) {
    const entries = readEntries(content, entriesLeft + 1);
    entriesLeft -= entries.length;
    if (entriesLeft < 0) throw partition.refusal(`has more than ${MAX_ENTRIES} directory entries`);
    for (const { name, entry } of withNames(entries)) {
      const path = prefix + name.toLowerCase();
      if (path.length > MAX_PATH_LENGTH)
        throw partition.refusal(`has a path of more than ${MAX_PATH_LENGTH} characters`);
      if (/[/\\\p{Cc}]/u.test(name)) throw partition.refusal('has a name with a slash or a control character');
      if (paths.has(path)) throw partition.refusal(`has ${path} twice`);
      paths.add(path);

      const highCluster = clusters.bits === 32 ? entry.readUInt16LE(20) : 0;
      const cluster = highCluster * 0x1_0000 + entry.readUInt16LE(26);
      const size = entry.readUInt32LE(28);
      const isFolder = (entry.readUInt8(11) & FOLDER) !== 0;
      if (isFolder) folders.push({ prefix: `${path}/`, content: clusters.takeChain(cluster, path) });
      else if (size === 0) files.set(path, ByteSource.of(path, new Uint8Array()));
      else files.set(path, clusters.takeChain(cluster, path).part(0, size));
    }
  }
  return files;
}

function readEntries(folder: ByteSource, most: number): readonly Buffer[] {
  const entries: Buffer[] = [];
  for (let offset = 0; offset < folder.size && entries.length < most; offset += DIRECTORY_ENTRY_BYTES) {
    // A copy, so that it does not keep its whole cluster alive.
    const entry = Buffer.from(folder.read(offset, DIRECTORY_ENTRY_BYTES));
    if (entry[0] === END_OF_FOLDER) break;
    entries.push(entry);
  }
  return entries;
}

/** The entries of files and folders. The parts of a long name come before their entry, with the last part first. */
function* withNames(entries: readonly Buffer[]): Generator<{ readonly name: string; readonly entry: Buffer }> {
  let parts: Buffer[] = [];
  for (const entry of entries) {
    const attributes = entry.readUInt8(11);
    const isDeleted = entry[0] === DELETED;
    if (!isDeleted && attributes === LONG_NAME) {
      parts.push(entry);
      continue;
    }
    const name = longName(parts.toReversed(), entry) || shortName(entry);
    parts = [];
    if (!isDeleted && (attributes & VOLUME_LABEL) === 0 && name !== '.' && name !== '..') yield { name, entry };
  }
}

/** Empty unless the parts belong to this entry. */
function longName(parts: readonly Buffer[], entry: Buffer): string {
  const checksum = entry.subarray(0, 11).reduce((sum, byte) => (((sum & 1) << 7) + (sum >> 1) + byte) & 0xff, 0);
  if (parts.some((part) => part[13] !== checksum)) return '';
  const characters = parts.flatMap((part) => [part.subarray(1, 11), part.subarray(14, 26), part.subarray(28)]);
  const [name = ''] = Buffer.concat(characters).toString('utf16le').split('\0', 1);
  return name;
}

function shortName(entry: Buffer): string {
  const base = entry.toString('latin1', 0, 8).trimEnd();
  const extension = entry.toString('latin1', 8, 11).trimEnd();
  return extension === '' ? base : `${base}.${extension}`;
}
