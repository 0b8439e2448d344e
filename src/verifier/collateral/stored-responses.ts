import { type CertificateStore, questionOf, type StoredAnswer } from './certificate-store.js';
import { type Validity, validityOf } from './certificate-validity.js';

/** A certificate or revocation list with the validity it states. */
export interface Answer extends StoredAnswer {
  readonly validity: Validity;
}

export interface StoredAnswersOptions {
  /** Keeps verified answers for the next start; null for memory only. */
  readonly store: CertificateStore | null;
  /** Answers that an operator imported; null for none. */
  readonly imports: CertificateStore | null;
  /** Called with the errors of either store. */
  readonly warn: (error: unknown) => void;
}

/**
 * Answers from disk that have not been replaced since: those of earlier runs and those an operator imported, of two for
 * the same question the newer. Whoever uses them must verify them.
 */
export class StoredAnswers {
  readonly #options: StoredAnswersOptions;
  readonly #answers = new Map<string, Answer>();
  #importsVersion = '';
  #written: Promise<void> = Promise.resolve();

  constructor(options: StoredAnswersOptions) {
    this.#options = options;
  }

  /** Never rejects. */
  async load(): Promise<void> {
    const { store, warn } = this.#options;
    try {
      this.#add((await store?.load()) ?? []);
    } catch (error) {
      warn(error);
    }
    await this.#loadImports();
  }

  /** Finds an answer, also one imported since the last call. Never rejects. */
  async find(key: string): Promise<Answer | null> {
    await this.#loadImports();
    return this.#answers.get(key) ?? null;
  }

  /** True when `answer` is from here, and not from a host. */
  holds(key: string, answer: Answer): boolean {
    return this.#answers.get(key) === answer;
  }

  /**
   * Saves the verified answers, the most important first, and after them those from disk.
   * @param replaced key of the answer that was fetched and verified just now
   */
  save(verified: readonly Answer[], replaced: string): void {
    this.#answers.delete(replaced);
    const { store, warn } = this.#options;
    if (store === null) return;
    const answers = [...verified, ...this.#answers.values()];
    this.#written = this.#written.then(() => store.save(answers)).catch(warn);
  }

  /** Resolves when everything is on disk. */
  get written(): Promise<void> {
    return this.#written;
  }

  async #loadImports(): Promise<void> {
    const { imports, warn } = this.#options;
    if (imports === null) return;
    try {
      const version = await imports.version();
      if (version === this.#importsVersion) return;
      this.#importsVersion = version;
      this.#add(await imports.load());
    } catch (error) {
      warn(error);
    }
  }

  /** An unreadable answer does not affect the others. */
  #add(answers: readonly StoredAnswer[]): void {
    for (const { url, kind, body } of answers) {
      try {
        const key = questionOf({ url, kind });
        const validity = validityOf(body, kind, url);
        if ((this.#answers.get(key)?.validity.issuedAt ?? 0) <= validity.issuedAt)
          this.#answers.set(key, { url, kind, body, validity });
      } catch (error) {
        this.#options.warn(error);
      }
    }
  }
}
