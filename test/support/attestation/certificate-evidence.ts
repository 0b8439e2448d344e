import type { Attestation } from '../../../src/attestation/evidence/attestation.ts';
import type { AttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.ts';
import {
  decodeSentEvidence,
  evidenceInCertificate,
  type SentEvidence,
} from '../../../src/attestation/ra-tls/sent-evidence.ts';

export function sentIn(der: Uint8Array): SentEvidence {
  const evidence = evidenceInCertificate(der, 'peer');
  if (evidence === null) throw new Error('the certificate carries no evidence');
  return evidence;
}

export function attestationIn(der: Uint8Array): Attestation {
  return decodeSentEvidence(sentIn(der));
}

export async function verifyCertificate(der: Uint8Array, verifier: AttestationVerifier): Promise<VerifiedAttestation> {
  return verifier.verify(sentIn(der));
}
