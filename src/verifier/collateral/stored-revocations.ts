import { hex } from '../../lib/encoding/hex.ts';
import { DiskTurns } from '../../lib/files/disk-turns.ts';
import { DiskWrites } from './disk-writes.ts';
import { readRevocationFiles, writeRevocationFile } from './revocation-files.ts';
import { type GenuineList, Revocations } from './revocations.ts';
import type { QuoteCollateral } from '../../attestation/collateral.ts';

type Warn = (message: string, key: string, error: unknown) => void;

/** The revocations of a service, which outlast it in its cache directory. Errors of the disk are warnings. */
export class StoredRevocations extends Revocations {
  readonly #directory: string | null;
  readonly #warn: Warn;
  readonly #writes = new DiskWrites();
  readonly #warnedOf = new Set<string>();
  /** Names of files that could not be read, and "" until the folder has been listed. */
  #unread: ReadonlySet<string> = new Set();
  #hasListed = false;

  constructor(root: Uint8Array, directory: string | null, warn: Warn) {
    super([root]);
    this.#directory = directory;
    this.#warn = warn;
  }

  override learn(set: QuoteCollateral): readonly GenuineList[] {
    const [news, directory] = [super.learn(set), this.#directory];
    if (directory === null) return news;
    for (const list of news)
      void this.#writes.add(
        hex(list.issuer.spki).slice(-64),
        () => DiskTurns.of(directory).run(() => writeRevocationFile(directory, list)),
        (error) => this.#warn('the collateral directory cannot be written', 'revocations', error),
      );
    return news;
  }

  /** True while the disk may have revocations that are not in force. */
  get hasUnread(): boolean {
    return this.#unread.size > 0;
  }

  /** Reads what this process or another has stored. Never rejects. */
  async load(): Promise<void> {
    const directory = this.#directory;
    if (directory === null) return;
    const unread = new Set<string>();
    const skipped = (name: string, error: unknown): void => {
      unread.add(name);
      if (!this.#warnedOf.has(name)) this.#warn('revocations on disk are not used', name, error);
      this.#warnedOf.add(name);
    };
    const lists = await DiskTurns.of(directory)
      .run(() => readRevocationFiles(directory, skipped))
      .catch((error: unknown) => skipped('', error));
    for (const list of lists ?? []) this.add(list);
    this.#hasListed ||= lists !== undefined;
    // A disk that fails later takes away nothing that was read.
    if (lists !== undefined || !this.#hasListed) this.#unread = unread;
  }

  close(): Promise<void> {
    return this.#writes.close();
  }
}
