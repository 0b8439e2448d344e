import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { ORDERED_NONCE } from '../attestation/evidence/ordered.ts';

/**
 * Gives every document of an enclave a nonce, so that a KMS demands a proof beside it (spec/key-release.md section 5.4).
 * Other platforms show the same by their event `system-ready`.
 */
export function orderedEvidence(source: EvidenceSource): EvidenceSource {
  const { nsmDocument } = source;
  if (nsmDocument === null) return source;
  return {
    ...source,
    attest: (reportData, options) => source.attest(reportData, { ...options, nonce: ORDERED_NONCE }),
    nsmDocument: (request, options) =>
      nsmDocument({ ...request, nonce: request.nonce?.length ? request.nonce : ORDERED_NONCE }, options),
  };
}
