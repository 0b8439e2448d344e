import { type CertificateStore, cacheKeyOf, type StoredResponse } from './certificate-store.ts';
import { type Validity, validityOf } from './certificate-validity.ts';
import { DiskWrites } from './disk-writes.ts';

/** A certificate or revocation list with the validity it states. */
export interface CachedResponse extends StoredResponse {
  readonly validity: Validity;
}

export interface StoredResponsesOptions {
  /** Keeps verified responses for the next start; null for memory only. */
  readonly store: CertificateStore | null;
  /** Responses that an operator imported; null for none. */
  readonly imports: CertificateStore | null;
  /** Called with the responses of a file that was read, and the others from disk, which may be their issuers. */
  readonly loaded: (responses: readonly CachedResponse[]) => void;
  /** Called with the errors of either store. */
  readonly warn: (error: unknown) => void;
}

/**
 * Responses from disk that have not been replaced since: those of earlier runs and those an operator imported, of two
 * for the same request the newer. Whoever uses them must verify them.
 */
export class StoredResponses {
  readonly #options: StoredResponsesOptions;
  readonly #responses = new Map<string, CachedResponse>();
  readonly #writes = new DiskWrites();
  #importsVersion = '';
  #hasSeenImports = false;
  readonly #unread = new Set<'store' | 'imports'>();

  constructor(options: StoredResponsesOptions) {
    this.#options = options;
  }

  /** True while a file that may have revocation lists could not be read. */
  get hasUnread(): boolean {
    return this.#unread.size > 0;
  }

  /** Never rejects. */
  async load(): Promise<void> {
    await this.#loadStore();
    await this.#loadImports();
  }

  /** Tries the files again that could not be read. Never rejects. */
  async loadUnread(): Promise<void> {
    if (this.#unread.has('store')) await this.#loadStore();
    if (this.#unread.has('imports')) await this.#loadImports(true);
  }

  /** Finds a response, also one imported since the last call. Never rejects. */
  async find(key: string): Promise<CachedResponse | null> {
    await this.#loadImports();
    return this.#responses.get(key) ?? null;
  }

  all(): readonly CachedResponse[] {
    return [...this.#responses.values()];
  }

  /** True when `response` is from here, and not from a host. */
  holds(key: string, response: CachedResponse): boolean {
    return this.#responses.get(key) === response;
  }

  /**
   * Saves the verified responses, the most important first, and after them those from disk.
   * @param replaced key of the response that was fetched and verified just now
   */
  save(verified: readonly CachedResponse[], replaced: string): void {
    this.#responses.delete(replaced);
    const { store, warn } = this.#options;
    if (store === null) return;
    const responses = [...verified, ...this.#responses.values()];
    void this.#writes.add('responses', () => store.save(responses), warn);
  }

  /** Resolves when everything is on disk, or has failed once more. */
  close(): Promise<void> {
    return this.#writes.close();
  }

  async #loadStore(): Promise<void> {
    try {
      this.#add((await this.#options.store?.load()) ?? []);
      this.#unread.delete('store');
    } catch (error) {
      if (!this.#unread.has('store')) this.#options.warn(error);
      this.#unread.add('store');
    }
  }

  async #loadImports(isRetry = false): Promise<void> {
    const { imports, warn } = this.#options;
    if (imports === null) return;
    let isNew = !this.#hasSeenImports;
    try {
      const version = await imports.version();
      this.#hasSeenImports = true;
      if (version === this.#importsVersion && !isRetry) return;
      [this.#importsVersion, isNew] = [version, true];
      this.#add(await imports.load());
      this.#unread.delete('imports');
    } catch (error) {
      if (!isRetry) warn(error);
      if (isNew) this.#unread.add('imports');
    }
  }

  /** An unreadable response does not affect the others. */
  #add(responses: readonly StoredResponse[]): void {
    const read: CachedResponse[] = [];
    for (const { url, kind, body } of responses) {
      try {
        const key = cacheKeyOf({ url, kind });
        const validity = validityOf(body, kind, url);
        read.push({ url, kind, body, validity });
        if ((this.#responses.get(key)?.validity.issuedAt ?? 0) <= validity.issuedAt)
          this.#responses.set(key, { url, kind, body, validity });
      } catch (error) {
        this.#options.warn(error);
      }
    }
    this.#options.loaded([...new Set([...read, ...this.all()])]);
  }
}
