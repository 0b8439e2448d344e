import { decodeSentEvidence, isSent, type SentEvidence } from '../ra-tls/sent-evidence.ts';
import type { Attestation } from './attestation.ts';
import type { VerifiedAttestation } from './verified.ts';
import { verifyAttestation, type VerifyOptions } from './verify.ts';
import { VerifierCache } from './verifier-cache.ts';

/** Port: verifies evidence at the present time. */
export interface AttestationVerifier {
  /**
   * The result's `attestation` may lack the parts that certificates omit (`stripForCertificate`).
   * @throws as `decodeSentEvidence` and `verifyAttestation`
   */
  verify(evidence: Attestation | SentEvidence): Promise<VerifiedAttestation>;
}

export interface AttestationVerifierOptions extends Omit<VerifyOptions, 'now' | 'sevSnp' | 'cache'> {
  /** Unix seconds. */
  readonly clock: () => number;
  /** May be shared by several verifiers of one process. */
  readonly cache?: VerifierCache;
}

/** Creates a verifier that keeps checked collateral between calls, but no verdict about any evidence. */
export function createAttestationVerifier(options: AttestationVerifierOptions): AttestationVerifier {
  const { clock, cache = new VerifierCache(), ...sources } = options;
  return {
    verify: async (evidence) =>
      verifyAttestation(isSent(evidence) ? decodeSentEvidence(evidence) : evidence, {
        ...sources,
        now: clock(),
        cache,
      }),
  };
}
