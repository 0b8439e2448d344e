import type { Stats } from 'node:fs';
import { rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { ImageSource } from '../../attestation/launch/tdx-launch.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { DiskStalled, DiskTurns } from '../../lib/files/disk-turns.ts';
import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { FileError, readWholeFile } from '../../lib/files/read-file.ts';
import { addressOf } from '../../http/client/failures.ts';
import type { Log } from '../../lib/log/log.ts';
import type { ImageJob, MeasuredImage } from './fetch-image.ts';
import { CHECKSUM_FILE, type ImageDescription, ImageFolder, MAX_TEXT_BYTES, METADATA_FILE } from './image-folder.ts';
import { measureOnThread, unavailable } from './image-thread.ts';

/** Stands for the hash of the image in a download URL. */
export const HASH_PLACEHOLDER = '{OS_IMAGE_HASH}';

/** Images that are measured at the same time. */
const MAX_AT_ONCE = 4;
/** Milliseconds for which a failure is returned to further requests for the image. */
const REST_MS = 15_000;

/** Milliseconds in which a thread ends at its time limit, unless it waits for the disk. */
const THREAD_END_MS = 2_000;
const SILENT_DISK = 'the image cache does not respond';

/** Errors which say that there is no such file. After any other, the file may well be there. */
const NO_FILE: readonly unknown[] = ['ENOENT', 'ENOTDIR'];
/** A service that may not enter its cache at all runs without one. */
const NO_FOLDER: readonly unknown[] = [...NO_FILE, 'EACCES'];

/** @param error of the file system, or a FileError */
function isDiskFailure(error: unknown, harmless: readonly unknown[]): boolean {
  const cause = error instanceof FileError ? error.cause : error;
  return cause instanceof Error && 'syscall' in cause && 'code' in cause && !harmless.includes(cause.code);
}

export interface ImageCacheOptions {
  /** Images are kept in its folder `images`, named by their hash. */
  readonly directory: string;
  /** URL with `{OS_IMAGE_HASH}` of a gzipped tar archive; null to use only what is in the directory. */
  readonly downloadUrl: string | null;
  /** Milliseconds to fetch and measure an image. */
  readonly timeoutMs: number;
  readonly log: Pick<Log, 'info' | 'warn'>;
  /** Monotonic clock, milliseconds. */
  readonly now: () => number;
}

/**
 * OS images by their files, which are fetched when first needed (notes/image-measurement.md section 3.1). The files are
 * kept on disk, what they measure in memory. Ask only for images that the policy allows: each costs a download.
 */
export class ImageCache implements ImageSource {
  readonly #options: ImageCacheOptions;
  /** By hash and memory size. */
  readonly #measured = new BoundedMap<MeasuredImage>({ capacity: 256, maxKeyLength: 96 });
  /** The latest request for each image that is being measured. */
  readonly #running = new Map<string, Promise<MeasuredImage>>();
  readonly #failed = new BoundedMap<{ readonly error: unknown; readonly at: number }>({
    capacity: 256,
    maxKeyLength: 96,
  });
  /** Every measurement that runs. */
  readonly #busy = new Set<Promise<unknown>>();
  readonly #closing = new AbortController();
  readonly #disk: DiskTurns;
  /** By path. Callers share a read, or a crowd would spend the disk's time limit in its queue. */
  readonly #reading = new Map<string, Promise<unknown>>();

  constructor(options: ImageCacheOptions) {
    this.#options = options;
    this.#disk = DiskTurns.of(options.directory);
  }

  async tdxImage(osImageHash: string, memorySize: number): Promise<MeasuredImage> {
    const key = `${osImageHash} ${memorySize}`;
    const known = this.#measured.get(key);
    if (known !== undefined) return known;
    // One after the other for each image: the first request fetches it, the others find it there.
    const result = (this.#running.get(osImageHash) ?? Promise.resolve())
      .catch(() => undefined)
      .then(() => this.#measured.get(key) ?? this.#measure(osImageHash, memorySize, key));
    this.#running.set(osImageHash, result);
    try {
      return await result;
    } finally {
      if (this.#running.get(osImageHash) === result) this.#running.delete(osImageHash);
    }
  }

  /** True when `tdxImage` would begin to fetch or measure an image, and not wait for or repeat an earlier result. */
  needsWork(osImageHash: string, memorySize: number): boolean {
    const key = `${osImageHash} ${memorySize}`;
    if (this.#measured.get(key) !== undefined || this.#running.has(osImageHash)) return false;
    const failure = this.#failed.get(key);
    return failure === undefined || this.#options.now() - failure.at >= REST_MS;
  }

  /**
   * True when the image's checksum file is in the directory. Nothing is fetched.
   * @throws PolicyError BACKEND_UNAVAILABLE when its disk does not respond, or fails
   */
  async hasChecksumFile(osImageHash: string): Promise<boolean> {
    const checksums = await this.#textFile(osImageHash, CHECKSUM_FILE);
    return checksums !== null && hex(sha256(checksums)) === osImageHash;
  }

  /** null unless the image's two text files are in the directory. @throws as `hasChecksumFile` */
  async description(osImageHash: string): Promise<ImageDescription | null> {
    const checksums = await this.#textFile(osImageHash, CHECKSUM_FILE);
    const metadata = checksums && (await this.#textFile(osImageHash, METADATA_FILE));
    return checksums && metadata && ImageFolder.describedBy(checksums, metadata);
  }

  /** True when the directory has a folder for the image. @throws as `hasChecksumFile` */
  async hasFolder(osImageHash: string): Promise<boolean> {
    const folder = join(this.#options.directory, 'images', osImageHash);
    const statOf = (path: string): Promise<Stats | undefined> =>
      stat(path, { throwIfNoEntry: false }).catch((error: unknown) =>
        isDiskFailure(error, NO_FOLDER) ? Promise.reject(error) : undefined,
      );
    return (await this.#onDisk(osImageHash, folder, statOf)) !== undefined;
  }

  /** Ends what is being measured. */
  close(): void {
    this.#closing.abort();
  }

  /**
   * Forgets an image, or all, on disk and in memory.
   * @param osImageHash 32 bytes of hex, or `all`
   * @throws ServiceError INVALID_ARGUMENT; errors of the file system
   */
  async clear(osImageHash: string): Promise<void> {
    const hash = osImageHash.toLowerCase();
    if (hash !== 'all' && !/^[0-9a-f]{64}$/.test(hash))
      throw invalidArgument('the image hash is neither 32 bytes of hex nor "all"');
    this.forgetMeasurements();
    const images = join(this.#options.directory, 'images');
    await rm(hash === 'all' ? images : join(images, hash), { recursive: true, force: true });
  }

  /** Forgets what the images measure, which is soon computed again from their files. */
  forgetMeasurements(): void {
    this.#measured.clear();
    this.#failed.clear();
  }

  async #measure(osImageHash: string, memorySize: number, key: string): Promise<MeasuredImage> {
    const { directory, downloadUrl, log, now } = this.#options;
    const failure = this.#failed.get(key);
    if (failure !== undefined && now() - failure.at < REST_MS) throw failure.error;
    const url = downloadUrl?.replaceAll(HASH_PLACEHOLDER, osImageHash) ?? null;
    const folder = join(directory, 'images', osImageHash);
    const fields = { osImageHash, folder, url: url === null ? null : addressOf(url) };
    try {
      const job = { osImageHash, memorySize, folder, url };
      // A thread would wait for a disk that hangs without end, and could not say so.
      await this.description(osImageHash);
      const image = await this.#measureInTurn(job);
      log.info(fields, 'OS image measured');
      this.#measured.set(key, image);
      return image;
    } catch (error) {
      log.warn({ ...fields, error: messageChain(error) }, 'OS image cannot be measured');
      this.#failed.set(key, { error, at: now() });
      throw error;
    }
  }

  async #textFile(osImageHash: string, name: string): Promise<Uint8Array | null> {
    if (!(await this.hasFolder(osImageHash))) return null;
    const path = join(this.#options.directory, 'images', osImageHash, name);
    try {
      return await this.#onDisk(osImageHash, path, (file) => readWholeFile(file, MAX_TEXT_BYTES));
    } catch (error) {
      if (error instanceof FileError) return null;
      throw error;
    }
  }

  #onDisk<T>(osImageHash: string, path: string, read: (path: string) => Promise<T>): Promise<T> {
    const shared = this.#reading.get(path) as Promise<T> | undefined;
    if (shared !== undefined) return shared;
    const reading = this.#disk
      .run(() => read(path))
      .catch((error: unknown) => {
        if (error instanceof DiskStalled) throw unavailable({ osImageHash }, SILENT_DISK, error.message);
        throw isDiskFailure(error, NO_FILE)
          ? unavailable({ osImageHash }, 'the image cache cannot be read', messageChain(error))
          : error;
      })
      .finally(() => this.#reading.delete(path));
    this.#reading.set(path, reading);
    return reading;
  }

  /** A thread that waits for the disk cannot be ended. It keeps its place among the MAX_AT_ONCE, but not its caller. */
  async #measureInTurn(job: ImageJob): Promise<MeasuredImage> {
    const { timeoutMs } = this.#options;
    while (this.#busy.size >= MAX_AT_ONCE) await Promise.race(this.#busy).catch(() => undefined);
    const result = measureOnThread(job, timeoutMs, this.#closing.signal).finally(() => this.#busy.delete(result));
    this.#busy.add(result);
    return withTimeLimit(result, timeoutMs + THREAD_END_MS, () => {
      throw unavailable(job, SILENT_DISK);
    });
  }
}
