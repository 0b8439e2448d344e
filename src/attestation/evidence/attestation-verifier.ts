import { decodeSentEvidence, isSent, type SentEvidence } from '../ra-tls/sent-evidence.js';
import type { Attestation } from './attestation.js';
import type { VerifiedAttestation } from './verified.js';
import { verifyAttestation, type VerifyOptions } from './verify.js';
import { VerifierCache } from './verifier-cache.js';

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
