import type { CollateralRequest } from '../../attestation/collateral.js';
import type { AcceptedCollateral } from '../../attestation/dcap/accept-collateral.js';
import type { CollateralDirectory } from './collateral-directory.js';
import type { AcceptCollateral } from './collateral-source.js';

export interface StoredCollateralOptions {
  /** null: nothing is stored. */
  readonly directory: CollateralDirectory | null;
  /** Checks collateral read from disk. */
  readonly accept: AcceptCollateral;
  /** Called with errors that no caller gets. */
  readonly warn: (message: string, key: string, error: unknown) => void;
}

/** The copy of the collateral on disk. Its errors are warnings: a broken disk stops no KMS. */
export class StoredCollateral {
  readonly #options: StoredCollateralOptions;
  #written: Promise<void> = Promise.resolve();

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

  /** null when there is none, or none that is accepted now. */
  async read(key: string, wanted: CollateralRequest): Promise<AcceptedCollateral | null> {
    const { directory, accept, warn } = this.#options;
    try {
      const stored = (await directory?.read(key)) ?? null;
      return stored === null ? null : accept(stored, wanted);
    } catch (error) {
      warn('collateral on disk is not used', key, error);
      return null;
    }
  }

  write(key: string, { collateral }: AcceptedCollateral): void {
    this.#change(key, (directory) => directory.write(key, collateral));
  }

  /** Resolves when the file is gone, or could not be removed. */
  remove(key: string): Promise<void> {
    return this.#change(key, (directory) => directory.remove(key));
  }

  /** Resolves when every change so far is on disk. */
  get written(): Promise<void> {
    return this.#written;
  }

  #change(key: string, change: (directory: CollateralDirectory) => Promise<void>): Promise<void> {
    const { directory, warn } = this.#options;
    if (directory !== null)
      this.#written = this.#written
        .then(() => change(directory))
        .catch((error: unknown) => warn('the collateral directory cannot be written', key, error));
    return this.#written;
  }
}
