import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { isWithinAll } from '../../lib/x509/time-window.ts';
import { CertificateMemory } from '../certificate-memory.ts';
import { checkCollateral, type CheckedCollateral } from '../dcap/checked-collateral.ts';
import { collateralKey, type CollateralRequest, type QuoteCollateral, sameCollateral } from '../collateral.ts';
import { CHAINS_BY_REPORT } from '../dcap/missing-chain.ts';

/** Number of platform kinds (TEE, FMSPC and CA) to remember; a fleet has a handful. */
const REMEMBERED = { capacity: 32, maxKeyLength: 64 };

interface Entry {
  readonly collateral: QuoteCollateral;
  readonly root: Uint8Array;
  readonly checked: CheckedCollateral;
}

/**
 * Keeps collateral with valid signatures, per kind of platform, so that only the first quote pays for verifying them.
 * An entry is used only for identical collateral under the same root, and at a time at which all of it is valid.
 */
export class VerifierCache {
  /** Certificates of all platforms: a verified signature does not depend on the certificate's use. */
  readonly certificates = new CertificateMemory();
  /** Chains of quotes that carry none, by `signedReportKey`. Each is from a quote that verified. */
  readonly pckChains: BoundedMap<{ readonly pem: string; readonly validUntil: number }> | null;
  readonly #entries = new BoundedMap<Entry>(REMEMBERED);

  /** @param sources with `any`, callers bring their own, and a chain that one has found must not decide for another */
  constructor(sources: 'fixed' | 'any' = 'fixed') {
    this.pckChains = sources === 'fixed' ? new BoundedMap(CHAINS_BY_REPORT) : null;
  }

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
    const { now } = options;
    const isSame =
      known !== undefined && equalBytes(known.root, options.root) && sameCollateral(known.collateral, collateral);
    if (isSame && [known.checked.anchor, known.checked].every(({ windows }) => isWithinAll(windows, now)))
      return known.checked;
    // Copies, since the caller may change its bytes later.
    const [root, copy] = [new Uint8Array(options.root), copyOf(collateral)];
    const checked = checkCollateral(copy, { root, now, memory: this.certificates });
    this.#entries.set(key, { collateral: copy, root, checked });
    return checked;
  }
}

function copyOf(collateral: QuoteCollateral): QuoteCollateral {
  return {
    ...collateral,
    rootCaCrl: new Uint8Array(collateral.rootCaCrl),
    pckCrl: new Uint8Array(collateral.pckCrl),
    tcbInfoSignature: new Uint8Array(collateral.tcbInfoSignature),
    qeIdentitySignature: new Uint8Array(collateral.qeIdentitySignature),
  };
}
