import { createHash } from 'node:crypto';
import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.ts';
import { evidenceInCertificate } from '../../attestation/ra-tls/sent-evidence.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { type Caller, type CallerEvidence, type Peer, unattested } from './caller.ts';
import { rateLimitKey } from './peer-key.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { CallerIdentification } from './peer-info.ts';

export interface CallerAge {
  /** Unix seconds. */
  readonly clock: () => number;
  /** Seconds for which verified evidence is accepted on its connection. */
  readonly maxAgeSeconds: number;
}

/**
 * Seconds for which a verified certificate is not verified again on new connections, for clients that open one for each
 * call. Each handshake proves possession of its key, and an open connection keeps the verdict far longer.
 */
const REUSE_SECONDS = 5;
const RECENT = { capacity: 64, maxKeyLength: 64 };

/**
 * Identifies callers of the KMS's TLS listener (notes/prpc.md section 11) by the evidence in the client's certificate.
 * It is verified at the first request, and again when it is older than `maxAgeSeconds`, when an input of the verdict
 * has expired, or when there was no verdict because collateral was missing or the verifier was overloaded.
 */
export function callerIdentification(verifier: AttestationVerifier, age: CallerAge): CallerIdentification {
  const recent = new BoundedMap<CallerEvidence>(RECENT);
  const reuse = { ...age, maxAgeSeconds: Math.min(age.maxAgeSeconds, REUSE_SECONDS) };
  return {
    identify: async ({ peer, certificate }) => {
      if (certificate === null) return unattested(peer);
      const fingerprint = createHash('sha256').update(certificate).digest('hex');
      const evidence = recent.get(fingerprint);
      if (evidence !== undefined && isCurrent(evidence, reuse)) return { peer, evidence };
      const caller = await identify(peer, certificate, verifier);
      if (caller.evidence.status === 'verified') recent.set(fingerprint, caller.evidence);
      return caller;
    },
    isCurrent: ({ evidence }) => isCurrent(evidence, age),
  };
}

async function identify(peer: Peer, certificate: Uint8Array, verifier: AttestationVerifier): Promise<Caller> {
  try {
    const evidence = evidenceInCertificate(certificate, rateLimitKey(peer));
    if (evidence === null) return unattested(peer);
    return { peer, evidence: { status: 'verified', verified: await verifier.verify(evidence) } };
  } catch (error) {
    const isRefusal =
      error instanceof VerificationError ||
      error instanceof AppraisalError ||
      error instanceof CollateralError ||
      error instanceof ServiceError;
    if (!isRefusal) throw error;
    return { peer, evidence: { status: 'refused', error } };
  }
}

function isCurrent(evidence: CallerEvidence, { clock, maxAgeSeconds }: CallerAge): boolean {
  switch (evidence.status) {
    case 'none':
      return true;
    case 'refused':
      return evidence.error instanceof VerificationError || evidence.error instanceof AppraisalError;
    case 'verified': {
      const now = clock();
      const { verifiedAt, validUntil } = evidence.verified;
      // A clock that was set back cannot tell the age, so the evidence counts as too old.
      return now >= verifiedAt && now - verifiedAt < maxAgeSeconds && now <= validUntil;
    }
  }
}
