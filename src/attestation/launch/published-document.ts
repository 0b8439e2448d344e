import { sha256 } from '../../lib/crypto/sha256.ts';
import { parseBase64 } from '../../lib/encoding/base64.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { utf8 } from '../../lib/encoding/utf8.ts';
import { notVerifiable, otherImage } from './refusals.ts';

const MAX_CHECKSUM_BYTES = 64 * 1024;
const MAX_DOCUMENT_BYTES = 64 * 1024;

/**
 * A file of an OS image that describes what the image measures, from the copy that a VM configuration has of it. It
 * belongs to the image if the checksum file beside it hashes to the image hash and lists the file
 * (notes/image-measurement.md section 1.1).
 * @param value object with `checksum_file` and `measurement`, both base64
 * @param member name of `value` in the VM configuration
 * @param osImageHash 32 bytes, lower-case hex
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE without a usable copy, IMAGE_HASH_MISMATCH for one of another image
 */
export function publishedDocument(value: unknown, member: string, file: string, osImageHash: string): Uint8Array {
  if (!isJsonObject(value)) throw notVerifiable(`the VM configuration has no ${member}`);
  const checksumFile = base64(value['checksum_file'], `${member}.checksum_file`, MAX_CHECKSUM_BYTES);
  const document = base64(value['measurement'], `${member}.measurement`, MAX_DOCUMENT_BYTES);
  if (hex(sha256(checksumFile)) !== osImageHash)
    throw otherImage(`the checksum file of ${member} is not that of the image`);
  if (listedHash(checksumFile, file) !== hex(sha256(document)))
    throw otherImage(`${file} is not the file the image lists`);
  return document;
}

function base64(value: unknown, name: string, most: number): Uint8Array {
  if (typeof value !== 'string' || value.length > Math.ceil(most / 3) * 4)
    throw notVerifiable(`${name} is not base64 of at most ${most} bytes`);
  const bytes = parseBase64(value);
  if (bytes === null) throw notVerifiable(`${name} is not padded base64`);
  return bytes;
}

/**
 * The hash of `file` in a list as written by sha256sum, which must have exactly one line for it; lower-case hex.
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE
 */
export function listedHash(checksumFile: Uint8Array, file: string): string {
  const hash = hashesIn(checksumFile).get(file);
  if (hash === undefined) throw notVerifiable(`the checksum file does not list ${file} once`);
  return hash;
}

/** @throws AppraisalError IMAGE_NOT_VERIFIABLE for a malformed list */
export function isListed(checksumFile: Uint8Array, file: string): boolean {
  return hashesIn(checksumFile).has(file);
}

/** Only plain names are read, so that no other reader can find other files in the same list. */
function hashesIn(checksumFile: Uint8Array): ReadonlyMap<string, string> {
  const hashes = new Map<string, string>();
  for (const [at, line] of textOf(checksumFile).split('\n').entries()) {
    if (line.trim() === '') continue;
    const [, hash, name] = /^([0-9a-f]{64})[ \t]+(\w[\w.+-]*)$/i.exec(line.trim()) ?? [];
    if (hash === undefined || name === undefined || name === 'sha256sum.txt')
      throw notVerifiable(`line ${at + 1} of the checksum file is not a SHA-256 and a plain file name`);
    if (hashes.has(name)) throw notVerifiable(`the checksum file does not list ${name.slice(0, 80)} once`);
    hashes.set(name, hash.toLowerCase());
  }
  return hashes;
}

function textOf(checksumFile: Uint8Array): string {
  try {
    return utf8.decode(checksumFile);
  } catch {
    throw notVerifiable('the checksum file is not UTF-8');
  }
}
