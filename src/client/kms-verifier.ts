import { type AttestationVerifier, createAttestationVerifier } from '../attestation/evidence/attestation-verifier.js';
import { VerifierCache } from '../attestation/evidence/verifier-cache.js';
import { collateralKey, type QuoteCollateral } from '../attestation/collateral.js';
import { NO_CERTIFICATES } from '../attestation/certificate-fetcher.js';
import type { Sources } from '../attestation/sources.js';
import type { TrustRoots } from '../attestation/trust-roots.js';
import { CollateralError } from '../lib/errors/collateral-error.js';
import type { StoredResponse } from '../verifier/collateral/certificate-store.js';
import { acceptanceAtOwnDate } from '../verifier/collateral/collateral-source.js';
import { NewestLists } from '../verifier/collateral/newest-lists.js';
import { VerificationClock } from '../verifier/collateral/verification-clock.js';

/**
 * Verifies the evidence of a KMS as the services do: never at a time before a date that a vendor has signed.
 * @param clock of the machine, unix seconds
 */
export function createKmsVerifier(sources: Sources, roots: TrustRoots, clock: () => number): AttestationVerifier {
  const time = new VerificationClock(clock, {
    warn: (_, message) => process.emitWarning(message, { code: 'DSTACK_WRONG_CLOCK' }),
  });
  const cache = new VerifierCache();
  return {
    verify(evidence) {
      const dated = tellingDates(sources, roots, time.advance);
      return time.judging(() =>
        createAttestationVerifier({ ...dated, roots, clock: time.now, cache }).verify(evidence),
      );
    },
  };
}

/**
 * Sources for one verification. Its second attempt gets the same answers, since new ones could be dated later again.
 * @param signed told the date of each answer that verifies
 */
function tellingDates(sources: Sources, roots: TrustRoots, signed: (issuedAt: number) => void): Sources {
  const { collateral, certificates = NO_CERTIFICATES } = sources;
  const accept = acceptanceAtOwnDate({ root: roots.tdx, maxAgeSeconds: null, signed });
  const lists = new NewestLists(roots, signed);
  const sets = new Map<string, QuoteCollateral>();
  const responses: StoredResponse[] = [];
  return {
    ...sources,
    collateral: {
      async getCollateral(wanted, genuine) {
        const set = sets.get(collateralKey(wanted)) ?? (await collateral.getCollateral(wanted, genuine));
        sets.set(collateralKey(wanted), set);
        try {
          accept(set, wanted);
        } catch (error) {
          // The verifier names what is wrong with it.
          if (!(error instanceof CollateralError)) throw error;
        }
        return set;
      },
      getPckChain: async (wanted, sender) => collateral.getPckChain?.(wanted, sender) ?? null,
    },
    certificates: {
      allows: (url) => certificates.allows(url),
      judge: (url, kind, verified) => certificates.judge?.(url, kind, verified),
      async fetch(url, kind, sender) {
        const known = responses.find((each) => each.url === url && each.kind === kind);
        if (known !== undefined) return known.body;
        const body = await certificates.fetch(url, kind, sender);
        responses.push({ url, kind, body });
        lists.add(responses);
        return body;
      },
    },
  };
}
