import type { CollateralRequest, QuoteCollateral } from '../../attestation/collateral.ts';
import { type AcceptedCollateral, isOlder } from '../../attestation/dcap/accept-collateral.ts';
import type { CollateralDirectory } from './collateral-directory.ts';
import { type AcceptCollateral, refusedIn } from './collateral-source.ts';
import { DiskWrites } from './disk-writes.ts';

export interface StoredCollateralOptions {
  /** null: nothing is stored. */
  readonly directory: CollateralDirectory | null;
  /** Checks collateral read from disk, at its own date. */
  readonly accept: AcceptCollateral;
  /** The time at which evidence is judged, unix seconds. */
  readonly judgedAt: () => number;
  /** Called with errors that no caller gets. */
  readonly warn: (message: string, key: string, error: unknown) => void;
}

/** The copy of the collateral on disk. Its errors are warnings: a broken disk stops no KMS. */
export class StoredCollateral {
  readonly #options: StoredCollateralOptions;
  readonly #writes = new DiskWrites();

  constructor(options: StoredCollateralOptions) {
    this.#options = options;
  }

  async keys(): Promise<readonly string[]> {
    const { directory, warn } = this.#options;
    try {
      return (await directory?.keys()) ?? [];
    } catch (error) {
      warn('the collateral directory cannot be read', '', error);
      return [];
    }
  }

  /** null when there is none, or none that verifies. It may have ended. */
  read(key: string, wanted: CollateralRequest): Promise<AcceptedCollateral | null> {
    return this.#accepted(key, wanted).catch((error: unknown) => {
      this.#options.warn('collateral on disk is not used', key, error);
      return null;
    });
  }

  write(key: string, wanted: CollateralRequest, accepted: AcceptedCollateral): void {
    const { directory, judgedAt, warn } = this.#options;
    if (directory === null) return;
    const write = async (): Promise<void> => {
      // An operator may have imported newer collateral before this write is repeated.
      const present = await this.#accepted(key, wanted).catch(() => null);
      if (present === null || !isOlder(accepted, present, judgedAt())) await directory.write(key, accepted.collateral);
    };
    void this.#writes.add(key, write, (error) => warn('the collateral directory cannot be written', key, error));
  }

  /** The file's content if it does not verify as a whole, such as one whose signer is revoked. */
  readRefused(key: string, wanted: CollateralRequest): Promise<QuoteCollateral | null> {
    return this.#accepted(key, wanted).then(() => null, refusedIn);
  }

  /** Resolves when every change so far is on disk, or has failed once more. */
  close(): Promise<void> {
    return this.#writes.close();
  }

  async #accepted(key: string, wanted: CollateralRequest): Promise<AcceptedCollateral | null> {
    const { directory, accept } = this.#options;
    const stored = (await directory?.read(key)) ?? null;
    return stored === null ? null : accept(stored, wanted);
  }
}
