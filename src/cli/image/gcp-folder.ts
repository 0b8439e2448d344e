// The two forms of an unpacked image for GCP. Older archives have `auth_hash.txt` beside the disk. Newer ones have the
// checksums of the whole image, but of the listed files only the documents.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { gcpUkiDigest } from '../../attestation/launch/gcp-kernel.ts';
import { isListed } from '../../attestation/launch/published-document.ts';
import { notVerifiable } from '../../attestation/launch/refusals.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readWholeFile } from '../../lib/files/read-file.ts';
import { CHECKSUM_FILE, ImageFolder } from '../../verifier/images/image-folder.ts';
import { readNamed } from '../run-command.ts';

const DISK_FILE = 'disk.raw';
const DIGEST_FILE = 'auth_hash.txt';
const DOCUMENT_FILE = 'measurement.gcp.cbor';
const METADATA_FILE = 'metadata.json';
const MAX_TEXT_BYTES = 64 * 1024;

export interface GcpFolder {
  /** The `os_image_hash` that its machines name, in lower-case hex. */
  readonly hash: string;
  readonly ukiDigest: Uint8Array;
  readonly diskPath: string;
  /** null where no file that the hash covers says so. */
  readonly isForDevelopment: boolean | null;
}

const has = (folder: string, name: string): boolean => existsSync(join(folder, name));

export function hasGcpFiles(folder: string): boolean {
  return has(folder, DISK_FILE) || has(folder, DIGEST_FILE);
}

export function isOnlyForGcp(folder: string): boolean {
  const isForHosts = has(folder, CHECKSUM_FILE) && has(folder, METADATA_FILE);
  return hasGcpFiles(folder) && !isForHosts;
}

/** @throws CommandError USAGE; FileError; AppraisalError for files that do not belong together */
export async function openGcpFolder(folder: string): Promise<GcpFolder> {
  const read = (name: string): Promise<Buffer> => readWholeFile(join(folder, name), MAX_TEXT_BYTES);
  const diskPath = join(folder, DISK_FILE);
  if (!existsSync(diskPath))
    throw new CommandError('USAGE', `${folder} has no ${DISK_FILE}: unpack the archive whose name ends in -uki.tar.gz`);

  const checksums = has(folder, CHECKSUM_FILE) ? await read(CHECKSUM_FILE) : null;
  if (checksums !== null && isListed(checksums, DOCUMENT_FILE)) {
    const hash = hex(sha256(checksums));
    // A machine sends the same two files in this form, so the verifier's own check applies.
    const document = await read(DOCUMENT_FILE);
    const copy = { checksum_file: checksums.toString('base64'), measurement: document.toString('base64') };
    const ukiDigest = gcpUkiDigest(JSON.stringify({ gcp_measurement: copy }), hash);
    const image = has(folder, METADATA_FILE) ? await ImageFolder.open(folder) : null;
    return { hash, ukiDigest, diskPath, isForDevelopment: image === null ? null : await image.isForDevelopment() };
  }

  if (!has(folder, DIGEST_FILE))
    throw notVerifiable(`${folder} has neither ${DIGEST_FILE} nor a ${CHECKSUM_FILE} that lists ${DOCUMENT_FILE}`);
  const text = (await read(DIGEST_FILE)).toString('utf8').trim();
  const ukiDigest = readNamed(DIGEST_FILE, () => readHex(text, 32));
  return { hash: hex(ukiDigest), ukiDigest, diskPath, isForDevelopment: null };
}
