import { BoundedMap } from '../../lib/async/bounded-map.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import { CertificateMemory } from '../certificate-memory.js';
import { checkCollateral, type CheckedCollateral } from '../dcap/checked-collateral.js';
import { collateralKey, type CollateralRequest, type QuoteCollateral, sameCollateral } from '../collateral.js';
import { CHAINS_BY_REPORT } from '../dcap/missing-chain.js';

/** Number of platform kinds (TEE, FMSPC and CA) to remember; a fleet has a handful. */
const REMEMBERED = { capacity: 32, maxKeyLength: 64 };

interface Entry {
  readonly collateral: QuoteCollateral;
  readonly root: Uint8Array;
  readonly checked: CheckedCollateral;
}

/**
 * Keeps collateral with valid signatures, per kind of platform, so that only the first quote pays for verifying them.
 * Validity in time is checked again at every use. An entry is used only for identical collateral under the same root.
 */
export class VerifierCache {
  /** Certificates of all platforms: a verified signature does not depend on the certificate's use. */
  readonly certificates = new CertificateMemory();
  /** Chains of quotes that carry none, by `signedReportKey`. Each is from a quote that verified. */
  readonly pckChains = new BoundedMap<{ readonly pem: string; readonly validUntil: number }>(CHAINS_BY_REPORT);
  readonly #entries = new BoundedMap<Entry>(REMEMBERED);

  /**
   * Like `checkCollateral`, but returns the earlier result for the same input.
   * @param options.now unix seconds
   * @throws VerificationError as `checkCollateral`
   */
  checked(
    request: CollateralRequest,
    collateral: QuoteCollateral,
    options: { readonly root: Uint8Array; readonly now: number },
  ): CheckedCollateral {
    const key = collateralKey(request);
    const known = this.#entries.get(key);
    if (known !== undefined && equalBytes(known.root, options.root) && sameCollateral(known.collateral, collateral))
      return known.checked;
    const checked = checkCollateral(collateral, { root: options.root, now: options.now, memory: this.certificates });
    this.#entries.set(key, { collateral, root: options.root, checked });
    return checked;
  }
}
