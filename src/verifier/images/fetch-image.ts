import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGunzip } from 'node:zlib';
import { notVerifiable } from '../../attestation/launch/refusals.ts';
import type { TdxImage } from '../../attestation/launch/tdx-document.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { FileError } from '../../lib/files/read-file.ts';
import { HttpClient } from '../../http/client/client.ts';
import { UnwantedStatus } from '../../http/client/failures.ts';
import { CHECKSUM_FILE, type ImageDescription, ImageFolder } from './image-folder.ts';
import { unpack } from './unpack.ts';
import { damaged } from './wrong-files.ts';

/** Milliseconds for which the server may be silent. The KMS also has a deadline for the whole download. */
const RESPONSE_MS = 300_000;

/** An image to measure, and where it is or comes from. */
export interface ImageJob {
  /** 32 bytes, lower-case hex. */
  readonly osImageHash: string;
  /** Bytes. */
  readonly memorySize: number;
  /** Folder in which the image is kept. */
  readonly folder: string;
  /** URL of the archive; null when nothing may be fetched. */
  readonly url: string | null;
}

/** Fields of an image's `metadata.json`. */
export interface ImageMetadata {
  /** "" when the image does not say. */
  readonly version: string;
  readonly isForDevelopment: boolean;
}

export interface MeasuredImage extends TdxImage, ImageMetadata {}

export async function metadataOf(files: ImageDescription): Promise<ImageMetadata> {
  return { version: (await files.release()).version, isForDevelopment: await files.isForDevelopment() };
}

/** Why a folder in the cache is not used, if it lacks the list of checksums. dstack 0.5 deletes that from its cache. */
export function missingChecksums({ osImageHash, folder }: ImageJob): string | null {
  if (!existsSync(folder) || existsSync(join(folder, CHECKSUM_FILE))) return null;
  return `the folder images/${osImageHash} of the image cache has no ${CHECKSUM_FILE}: copy that file from the image's release`;
}

/**
 * Measures the image in `folder`. If there is none, or not the right one, fetches it first. The folder is replaced at
 * once, and only by an image that was measured. Files are not synced: they are compared with the hash at each use.
 *
 * All work on files is synchronous. A service calls this on a thread of its own, so a disk that hangs holds that thread, and
 * none of libuv's four, which the audit log needs.
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE, IMAGE_HASH_MISMATCH; UnwantedStatus; errors of network and file system
 */
export async function measureImage(job: ImageJob): Promise<MeasuredImage> {
  const { osImageHash, memorySize, folder, url } = job;
  const measure = async (path: string): Promise<MeasuredImage> => {
    const files = await ImageFolder.open(path);
    const image = await files.tdxImage(osImageHash, memorySize);
    return { ...image, ...(await metadataOf(files)) };
  };
  try {
    return await measure(folder);
  } catch (error) {
    const isAbsent = error instanceof FileError && error.code === 'FILE_ABSENT';
    if (!isAbsent && !(error instanceof AppraisalError)) throw error;
    if (url === null)
      throw isAbsent
        ? notVerifiable(missingChecksums(job) ?? 'its files are not at hand, and no URL of them is set')
        : error;
  }
  // Also left by a process that was killed.
  const incoming = `${folder}.new`;
  rmSync(incoming, { recursive: true, force: true });
  mkdirSync(incoming, { recursive: true, mode: 0o700 });
  try {
    await fetchArchive(url, incoming);
    const image = await measure(incoming).catch((error: unknown) => {
      throw error instanceof FileError ? damaged('the archive is not one of an OS image', error) : error;
    });
    await keepBootFiles(incoming);
    rmSync(folder, { recursive: true, force: true });
    renameSync(incoming, folder);
    return image;
  } finally {
    rmSync(incoming, { recursive: true, force: true });
  }
}

async function fetchArchive(url: string, folder: string): Promise<void> {
  const { status, body } = await new HttpClient().download(url, { timeoutMs: RESPONSE_MS });
  if (status !== 200) {
    body.destroy();
    throw new UnwantedStatus(status);
  }
  const files = (archive: AsyncIterable<Uint8Array>): Promise<void> => unpack(archive, folder);
  await pipeline(body, createGunzip({ chunkSize: 2 ** 20 }), files).catch((error: unknown) => {
    const isCompression = error instanceof Error && 'code' in error && String(error.code).startsWith('Z_');
    throw isCompression ? damaged('the archive is not compressed with gzip, or damaged', error) : error;
  });
}

async function keepBootFiles(folder: string): Promise<void> {
  const used = await (await ImageFolder.open(folder)).bootFiles();
  for (const name of readdirSync(folder)) if (!used.includes(name)) rmSync(join(folder, name));
}
