import type { CertificateFetcher } from '../../attestation/certificate-fetcher.ts';
import type { CollateralGetter } from '../../attestation/collateral.ts';
import { type CollateralSet, recordedSets } from '../../attestation/dcap/recorded-sets.ts';
import { recordedKindOf } from '../../attestation/recorded-kind.ts';
import { isRecordingText, parseRecording } from '../../attestation/recording.ts';
import { recordedSources, type Sources } from '../../attestation/sources.ts';
import { readConfiguredText } from '../../lib/config/load-file.ts';
import { WRITE_MS } from '../../lib/config/write-in-place.ts';
import { DstackError, messageChain } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { versionOf } from '../../lib/files/bounded-file.ts';
import { replacementCheck } from '../../lib/files/replaced-file.ts';
import { statNamingStalls } from '../../lib/files/stalling-stat.ts';
import type { Log } from '../../lib/log/log.ts';
import { cacheKeyOf, type StoredResponse } from './certificate-store.ts';
import type { NewestLists } from './newest-lists.ts';

export const MAX_FILE_BYTES = 24 * 1024 * 1024;
const UNUSABLE = 'the collateral file cannot be used';

/**
 * `collateral_file`: read at start, so that configuration errors show at once, and again on any lookup after the file
 * has changed. An unusable version may hide a new revocation list, so no lookup succeeds until it is corrected.
 */
export class CollateralFile implements Sources {
  readonly #path: string;
  readonly #log: Pick<Log, 'warn'>;
  readonly #lists: NewestLists | null;
  #version: string;
  #sources: Sources;
  #edition = 0;
  /** When the file last had the content of `#sources`. */
  #seenAt = performance.now();
  #failure: { readonly cause: DstackError; readonly at: number } | null = null;
  #published: readonly StoredResponse[] = [];

  /**
   * @param lists learns of the lists in each version, and serves in the place of older ones
   * @throws ConfigError, CollateralError for a file that holds no collateral
   */
  constructor(path: string, log: Pick<Log, 'warn'>, lists: NewestLists | null = null) {
    this.#lists = lists;
    this.#path = path;
    this.#log = log;
    this.#version = this.#versionNow();
    this.#sources = this.#read();
  }

  /** Changes whenever the file has new, usable content. */
  get edition(): number {
    this.#look();
    return this.#edition;
  }

  /** AMD's and Google's certificates and lists, as the last look at the file has found them and as they are served. */
  published(): readonly StoredResponse[] {
    return this.#published.map((response) => this.#lists?.get(cacheKeyOf(response)) ?? response);
  }

  readonly collateral: Required<CollateralGetter> = {
    getCollateral: async (wanted) => this.usable().collateral.getCollateral(wanted),
    getPckChain: async (wanted) => (await this.usable().collateral.getPckChain?.(wanted)) ?? null,
  };

  readonly certificates: CertificateFetcher = {
    allows: (url) => this.#look().certificates.allows(url),
    fetch: async (url, kind) => {
      const { certificates } = this.usable();
      return this.#lists?.get(cacheKeyOf({ url, kind }))?.body ?? certificates.fetch(url, kind);
    },
  };

  /** Intel's collateral in the file, unverified; none if a part of it cannot be read. */
  async sets(): Promise<readonly CollateralSet[]> {
    try {
      return await recordedSets(this.#text(), this.collateral);
    } catch (error) {
      if (error instanceof DstackError) return [];
      throw error;
    }
  }

  /** @throws CollateralError COLLATERAL_UNAVAILABLE once the file has been unusable for longer than a write takes */
  usable(): Sources {
    const sources = this.#look();
    if (this.#failure === null || performance.now() - this.#seenAt < WRITE_MS) return sources;
    throw new CollateralError('COLLATERAL_UNAVAILABLE', UNUSABLE, { cause: this.#failure.cause });
  }

  #look(): Sources {
    const [version, now] = [this.#versionNow(), performance.now()];
    // A file may become readable without a change of its version.
    const isDue = this.#failure !== null && now - this.#failure.at >= WRITE_MS;
    if (version !== this.#version || isDue) this.#load(version);
    if (this.#failure === null) this.#seenAt = now;
    return this.#sources;
  }

  #load(version: string): void {
    const isNew = version !== this.#version;
    this.#version = version;
    try {
      replacementCheck(this.#path)();
      this.#sources = this.#read();
      this.#edition++;
      this.#failure = null;
    } catch (cause) {
      if (!(cause instanceof DstackError)) throw cause;
      this.#failure = { cause, at: performance.now() };
      if (isNew)
        this.#log.warn({ path: this.#path, error: messageChain(cause) }, `${UNUSABLE}: what depends on it is refused`);
    }
  }

  #versionNow(): string {
    try {
      const found = statNamingStalls(this.#path, this.#log);
      return found === undefined ? '' : versionOf(found);
    } catch {
      // A failing disk counts as a missing file. The attempt to read it gives the warning.
      return '';
    }
  }

  #read(): Sources {
    const text = this.#text();
    const sources = recordedSources(text);
    this.#published = isRecordingText(text) ? publishedIn(text) : [];
    this.#lists?.add(this.#published);
    return sources;
  }

  #text(): string {
    return readConfiguredText(this.#path, MAX_FILE_BYTES).trimStart();
  }
}

function publishedIn(recording: string): readonly StoredResponse[] {
  return parseRecording(recording).flatMap((answer) => {
    const kind = answer.status === 200 ? recordedKindOf(answer) : null;
    return kind === null || kind === 'dcap' || kind === 'gpu' ? [] : [{ url: answer.url, kind, body: answer.body }];
  });
}

/**
 * Wraps the cache `kept`. When the file has changed, everything cached is fetched anew before the next lookup returns.
 * `follow` does that without a lookup.
 * @param refresh resolves when everything was fetched anew; never rejects
 */
export function followingFile(
  file: CollateralFile,
  kept: CollateralGetter,
  refresh: () => Promise<void>,
): CollateralGetter & { follow(): Promise<void> } {
  let seen = file.edition;
  let refreshed = Promise.resolve();
  const follow = async (): Promise<void> => {
    const { edition } = file;
    if (edition !== seen) refreshed = refresh();
    seen = edition;
    await refreshed;
  };
  return {
    follow,
    async getCollateral(wanted, genuine) {
      file.usable();
      await follow();
      return kept.getCollateral(wanted, genuine);
    },
    getPckChain: (wanted) => file.collateral.getPckChain(wanted),
  };
}
