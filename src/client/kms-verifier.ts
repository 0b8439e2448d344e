import { type CollateralGetter, collateralKey, type QuoteCollateral } from '../attestation/collateral.ts';
import { type AttestationVerifier, createAttestationVerifier } from '../attestation/evidence/attestation-verifier.ts';
import { VerifierCache } from '../attestation/evidence/verifier-cache.ts';
import type { Sources } from '../attestation/sources.ts';
import type { TrustRoots } from '../attestation/trust-roots.ts';
import { orNull } from '../lib/errors/base.ts';
import { CollateralError } from '../lib/errors/collateral-error.ts';
import { type AcceptCollateral, acceptanceAtOwnDate } from '../verifier/collateral/collateral-source.ts';
import { Revocations } from '../verifier/collateral/revocations.ts';
import { VerificationClock } from '../verifier/collateral/verification-clock.ts';

/**
 * Verifies the evidence of a KMS as the services do: never at a time before the date of Intel's collateral. The lists of
 * AMD and Google need no such care, since none is refused as too new.
 * @param clock of the machine, unix seconds
 */
export function createKmsVerifier(sources: Sources, roots: TrustRoots, clock: () => number): AttestationVerifier {
  const time = new VerificationClock(clock, {
    warn: (_, message) => process.emitWarning(message, { code: 'DSTACK_WRONG_CLOCK' }),
  });
  const readDate = acceptanceAtOwnDate({ root: roots.tdx, maxAgeSeconds: null, signed: time.advance });
  const collateral = new Revocations([roots.tdx]).over(sources.collateral);
  const shared = { ...sources, roots, clock: time.now, cache: new VerifierCache() };
  return {
    verify(evidence) {
      const verifier = createAttestationVerifier({ ...shared, collateral: dated(collateral, readDate) });
      return time.judging(() => verifier.verify(evidence));
    },
  };
}

/** Collateral for one verification. Its second attempt gets the same, since a new answer could be dated later again. */
function dated(source: CollateralGetter, readDate: AcceptCollateral): CollateralGetter {
  const sets = new Map<string, QuoteCollateral>();
  return {
    async getCollateral(wanted, genuine) {
      const set = sets.get(collateralKey(wanted)) ?? (await source.getCollateral(wanted, genuine));
      sets.set(collateralKey(wanted), set);
      // The verifier names what is wrong with it.
      orNull(CollateralError, () => readDate(set, wanted));
      return set;
    },
    getPckChain: async (wanted, sender) => source.getPckChain?.(wanted, sender) ?? null,
  };
}
