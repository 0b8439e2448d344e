import { readdir, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { SPLIT_FROM } from '../../attestation/launch/td-hob.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { DstackError, messageChain } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { ImageUnavailable } from '../../lib/errors/policy-error.ts';
import { type Lookup, LookupShares } from '../collateral/lookup-shares.ts';
import { type ImageMetadata, type MeasuredImage, metadataOf } from './fetch-image.ts';
import { ImageCache, type ImageCacheOptions } from './image-cache.ts';
import { WrongFiles } from './wrong-files.ts';

/** Downloaded images that stay on disk. What an image measures stays in memory after its files are gone. */
export const MAX_DOWNLOADED_IMAGES = 16;

/** File in the folder of a downloaded image. Folders without it are the operator's, and are never removed. */
const DOWNLOADED = '.downloaded';

const IMAGE_HASH = /^[0-9a-f]{64}$/;

/** Seconds after a failed download for which verdicts that can do without the image do not wait for another. */
const METADATA_REST = 600;

/**
 * The disk of the image cache hangs or fails. Verdicts do without an image that cannot be had, but one that lies there
 * may be a reason to refuse. So this is no DstackError, and no verdict takes it for a missing image.
 */
export class ImageCacheFailure extends Error {}

export interface NamedImagesOptions extends Omit<ImageCacheOptions, 'now'> {
  /** Unix seconds. */
  readonly clock: () => number;
  /** Part of the downloads that one sender may cause. */
  readonly peerShare: number;
}

/**
 * OS images that unauthenticated clients name. The KMS fetches only images that its policy allows. Here anybody with a
 * genuine quote chooses the hash, so downloads are shared among senders and the disk that they take is bounded.
 */
export class NamedImages {
  readonly #cache: ImageCache;
  readonly #shares: LookupShares;
  readonly #options: NamedImagesOptions;
  readonly #folder: string;
  /** The hash of an image covers its metadata, so they never change. */
  readonly #metadata = new BoundedMap<ImageMetadata>({ capacity: 256, maxKeyLength: 64 });
  readonly #failed = new BoundedMap<{ readonly error: unknown; readonly at: number }>({
    capacity: 256,
    maxKeyLength: 64,
  });

  constructor(options: NamedImagesOptions) {
    this.#options = options;
    this.#cache = new ImageCache({ ...options, now: () => performance.now() });
    this.#shares = new LookupShares(options.clock, options.peerShare);
    this.#folder = join(options.directory, 'images');
  }

  /** @throws AppraisalError as `ImageSource`; CollateralError COLLATERAL_UNAVAILABLE when the image cannot be had now */
  async get(osImageHash: string, memorySize: number, sender: string): Promise<MeasuredImage> {
    assertHash(osImageHash);
    try {
      if (!this.#cache.needsWork(osImageHash, memorySize)) return await this.#cache.tdxImage(osImageHash, memorySize);
      return await this.#measure(osImageHash, memorySize, this.#begin(osImageHash, sender));
    } catch (error) {
      if (error instanceof WrongFiles) throw unavailable(osImageHash, 'the files are damaged or of another image');
      throw error instanceof ImageUnavailable ? unavailable(osImageHash, error.reason) : error;
    }
  }

  /** null unless the image is on disk, or was when this was asked before. @throws ImageCacheFailure */
  async metadataAtHand(osImageHash: string): Promise<ImageMetadata | null> {
    assertHash(osImageHash);
    const known = this.#metadata.get(osImageHash) ?? null;
    if (known !== null) return known;
    const description = await this.#cache.description(osImageHash).catch(asCacheFailure);
    if (description?.hash !== osImageHash) return null;
    try {
      const metadata = await metadataOf(description);
      this.#metadata.set(osImageHash, metadata);
      return metadata;
    } catch (error) {
      if (error instanceof DstackError) return null;
      throw error;
    }
  }

  /** null when the image is not on disk and nothing may be fetched. @throws as `get` */
  async fetchMetadata(osImageHash: string, sender: string): Promise<ImageMetadata | null> {
    if (this.#options.downloadUrl === null && !(await this.#isOnDisk(osImageHash))) return null;
    const { clock } = this.#options;
    const failure = this.#failed.get(osImageHash);
    if (failure !== undefined && Math.abs(clock() - failure.at) < METADATA_REST) throw failure.error;
    try {
      return await this.get(osImageHash, SPLIT_FROM, sender);
    } catch (error) {
      // A sender that has used up its share has tried nothing, and must not hide the image from others.
      if (!this.#cache.needsWork(osImageHash, SPLIT_FROM)) this.#failed.set(osImageHash, { error, at: clock() });
      throw error;
    }
  }

  close(): void {
    this.#cache.close();
  }

  /** @throws ImageCacheFailure */
  #isOnDisk(osImageHash: string): Promise<boolean> {
    return this.#cache.hasFolder(osImageHash).catch(asCacheFailure);
  }

  #begin(osImageHash: string, sender: string): Lookup {
    try {
      return this.#shares.begin(sender);
    } catch (error) {
      throw error instanceof CollateralError
        ? unavailable(osImageHash, 'too many images were asked for lately')
        : error;
    }
  }

  async #measure(osImageHash: string, memorySize: number, lookup: Lookup): Promise<MeasuredImage> {
    // Asked first and not awaited, so that the next caller finds the measurement under way.
    const wasOnDisk = this.#isOnDisk(osImageHash).catch(() => true);
    lookup.asks();
    try {
      return await this.#cache.tdxImage(osImageHash, memorySize);
    } finally {
      if (!(await wasOnDisk)) await this.#tidy(osImageHash);
      lookup.ends();
    }
  }

  /** After a download, successful or not. Never rejects. */
  async #tidy(osImageHash: string): Promise<void> {
    const folder = join(this.#folder, osImageHash);
    try {
      const hasArrived = await this.#isOnDisk(osImageHash);
      // A thread that is ended at the deadline leaves it.
      await rm(`${folder}.new`, { recursive: true, force: true });
      if (!hasArrived) return;
      await writeFile(join(folder, DOWNLOADED), '');
      const old = (await this.#downloaded()).slice(MAX_DOWNLOADED_IMAGES);
      for (const path of old) await rm(path, { recursive: true, force: true });
    } catch (error) {
      this.#options.log.warn({ folder, error: messageChain(error) }, 'old OS images cannot be removed');
    }
  }

  /** Their folders, the newest first. */
  async #downloaded(): Promise<readonly string[]> {
    const found = [];
    for (const name of await readdir(this.#folder)) {
      const path = join(this.#folder, name);
      const mark = IMAGE_HASH.test(name) ? await stat(join(path, DOWNLOADED)).catch(() => null) : null;
      if (mark !== null) found.push({ path, at: mark.mtimeMs });
    }
    return found.toSorted((a, b) => b.at - a.at).map(({ path }) => path);
  }
}

function asCacheFailure(cause: unknown): never {
  throw cause instanceof ImageUnavailable ? new ImageCacheFailure(cause.reason, { cause }) : cause;
}

/** It becomes part of a URL and of a path. */
function assertHash(osImageHash: string): void {
  if (!IMAGE_HASH.test(osImageHash)) throw new TypeError('not the hash of an image');
}

function unavailable(osImageHash: string, reason: string): CollateralError {
  return new CollateralError('COLLATERAL_UNAVAILABLE', `OS image ${osImageHash} cannot be had: ${reason}`);
}
