import type { CollateralGetter, CollateralRequest, QuoteCollateral } from '../../attestation/collateral.ts';
import { acceptCollateral, type AcceptedCollateral, statedDate } from '../../attestation/dcap/accept-collateral.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';

/** Delivers only collateral that was accepted. */
export interface CollateralSource {
  /**
   * @param check throws CollateralError for collateral that is of no use to the caller, so that another service is asked
   * @throws CollateralError
   */
  fetch(wanted: CollateralRequest, check?: CheckCollateral): Promise<AcceptedCollateral>;
}

export type CheckCollateral = (accepted: AcceptedCollateral) => AcceptedCollateral;

/** @throws CollateralError COLLATERAL_REJECTED, the failed check as its cause */
export type AcceptCollateral = (collateral: QuoteCollateral, wanted: CollateralRequest) => AcceptedCollateral;

export interface AcceptanceRules {
  /** DER of the trust anchor. */
  readonly root: Uint8Array;
  /** Unix seconds. */
  readonly clock: () => number;
  /**
   * Seconds after the issue date of TCB info and QE identity for which collateral is used; null for as long as it is
   * valid.
   */
  readonly maxAgeSeconds: number | null;
  /** Told the date of collateral that verifies. With it, a date after the clock's time is believed, and not refused. */
  readonly signed?: (issuedAt: number) => void;
}

/** Accepts collateral that is signed under the root, valid, for the requested platform, and young enough. */
export function acceptanceOf(rules: AcceptanceRules): AcceptCollateral {
  const { root, clock, maxAgeSeconds, signed } = rules;
  return (collateral, wanted) => {
    const date = signed === undefined ? 0 : checked(collateral, () => statedDate(collateral));
    const now = Math.max(clock(), date);
    const accepted = checked(collateral, () => acceptCollateral(collateral, wanted, { root, now }));
    signed?.(date);
    if (endOfAge(accepted, rules) < now)
      throw new CollateralError(
        'COLLATERAL_REJECTED',
        `the collateral is older than the configured ${maxAgeSeconds} s`,
      );
    return withAgeLimit(accepted, rules);
  };
}

/** Accepts stored collateral at its own date, whatever the clock says. The caller must heed `validUntil`. */
export function acceptanceAtOwnDate(rules: Omit<AcceptanceRules, 'clock'>): AcceptCollateral {
  const { root, signed } = rules;
  return (collateral, wanted) =>
    checked(collateral, () => {
      const date = statedDate(collateral);
      const accepted = acceptCollateral(collateral, wanted, { root, now: date });
      signed?.(date);
      return withAgeLimit(accepted, rules);
    });
}

type AgeLimit = Pick<AcceptanceRules, 'maxAgeSeconds'>;

function endOfAge({ tcbInfo, qeIdentity }: AcceptedCollateral, { maxAgeSeconds }: AgeLimit): number {
  return Math.min(tcbInfo.issueDate, qeIdentity.issueDate) + (maxAgeSeconds ?? Infinity);
}

function withAgeLimit(accepted: AcceptedCollateral, limit: AgeLimit): AcceptedCollateral {
  return { ...accepted, validUntil: Math.min(accepted.validUntil, endOfAge(accepted, limit)) };
}

function checked<T>(collateral: QuoteCollateral, check: () => T): T {
  try {
    return check();
  } catch (cause) {
    if (!(cause instanceof VerificationError)) throw cause;
    // The signature of the list was verified before its entries were used.
    const revokedBy = cause.code === 'CERTIFICATE_REVOKED' ? collateral.rootCaCrl : null;
    const why = revokedBy === null ? '' : ', because its signer is no longer trusted';
    const refusal = new CollateralError('COLLATERAL_REJECTED', `the collateral does not verify${why}`, {
      cause,
      revokedBy,
    });
    refusedSets.set(refusal, collateral);
    throw refusal;
  }
}

/** No field of the error, which is public and gets logged. */
const refusedSets = new WeakMap<CollateralError, QuoteCollateral>();

/** The collateral that did not verify, some parts of which may be genuine; null for any other error. */
export function refusedIn(error: unknown): QuoteCollateral | null {
  return error instanceof CollateralError ? (refusedSets.get(error) ?? null) : null;
}

/** Asks the addresses in order until one delivers. @throws CollateralError of the first */
export async function firstDelivered<T>(urls: readonly string[], get: (url: string) => Promise<T>): Promise<T> {
  let failure: CollateralError | undefined;
  for (const url of urls) {
    try {
      return await get(url);
    } catch (error) {
      if (!(error instanceof CollateralError)) throw error;
      failure ??= error;
    }
  }
  throw failure ?? new TypeError('at least one PCCS address is needed');
}

/** Collateral of a getter that verifies nothing, such as a file. */
export function checkedSource(getter: CollateralGetter, accept: AcceptCollateral): CollateralSource {
  return {
    fetch: async (wanted, check = (accepted) => accepted) => check(accept(await getter.getCollateral(wanted), wanted)),
  };
}
