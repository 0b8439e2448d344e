// Intel signs the four parts of collateral separately, and a PCCS renews them separately. So a part that lags, has
// expired or is forged must not keep out a revocation in another.
import { type QuoteCollateral, sameCollateral } from '../../attestation/collateral.ts';
import { type AcceptedCollateral, olderParts, partsOf } from '../../attestation/dcap/accept-collateral.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';

/** The lists come first, so that no document of a signer that they revoke is taken. */
const PARTS = [
  ['pckCrl', 'pckCrlIssuerChain'],
  ['rootCaCrl'],
  ['tcbInfo', 'tcbInfoSignature', 'tcbInfoIssuerChain'],
  ['qeIdentity', 'qeIdentitySignature', 'qeIdentityIssuerChain'],
] as const;

export interface Merging {
  /** Verifies a set at its own date. @throws CollateralError */
  readonly accept: (collateral: QuoteCollateral) => AcceptedCollateral;
  /** Unix seconds. */
  readonly now: number;
}

function withFields(
  set: QuoteCollateral,
  from: QuoteCollateral,
  names: readonly (keyof QuoteCollateral)[],
): QuoteCollateral {
  return { ...set, ...Object.fromEntries(names.map((name) => [name, from[name]])) };
}

/**
 * `arriving`, with the part of `held` in the place of each that is older.
 * @throws CollateralError COLLATERAL_REJECTED if such a part of `held` has ended, or the parts do not verify together
 */
export function withoutOlderParts(
  arriving: AcceptedCollateral,
  held: AcceptedCollateral,
  { accept, now }: Merging,
): AcceptedCollateral {
  const older = olderParts(arriving, held, now);
  const names = PARTS.filter(([part]) => older[part]).flat();
  if (names.length === 0) return arriving;
  const hasNews = Object.values(olderParts(held, arriving, now)).includes(true);
  const best = hasNews ? accept(withFields(arriving.collateral, held.collateral, names)) : held;
  if (now <= best.validUntil) return best;
  throw new CollateralError('COLLATERAL_REJECTED', 'a part of the collateral is older than what was seen before');
}

/**
 * `set`, with each part of `refused` that is not older, verifies in its place and has not ended.
 * @param refused does not verify as a whole
 */
export function withNewerParts(
  set: AcceptedCollateral,
  refused: QuoteCollateral,
  { accept, now }: Merging,
): AcceptedCollateral {
  let best = set;
  for (const names of PARTS) {
    const [part] = names;
    try {
      const candidate = withFields(best.collateral, refused, names);
      if (sameCollateral(candidate, best.collateral) || olderParts(partsOf(candidate), best, now)[part]) continue;
      const accepted = accept(candidate);
      if (now <= accepted.validUntil) best = accepted;
    } catch (error) {
      if (!(error instanceof VerificationError || error instanceof CollateralError)) throw error;
    }
  }
  return best;
}
