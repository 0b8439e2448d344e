import { type SessionBinding, sessionReportData } from '../../lib/crypto/session-report-data.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import type { AttestationVerifier } from '../evidence/attestation-verifier.ts';
import { machineDifference } from '../evidence/same-machine.ts';
import type { VerifiedAttestation } from '../evidence/verified.ts';

/**
 * Verifies that the holder of `binding.spki` made the evidence for this connection, after the nonce was chosen.
 * Evidence relayed from another connection has other report data.
 * @param attestation versioned attestation
 * @param sender as in `SentEvidence`
 * @throws VerificationError ATTESTATION_MALFORMED, REPORT_DATA_MISMATCH, and as the verifier
 */
export function verifySessionEvidence(
  attestation: Uint8Array,
  binding: SessionBinding,
  verifier: AttestationVerifier,
  sender: string | null,
): Promise<VerifiedAttestation> {
  return verifier.verify({
    evidence: { kind: 'versioned', attestation },
    reportData: sessionReportData(binding),
    sender,
  });
}

/**
 * Checks that the fresh evidence of a session proves all that is judged in the certificate of the connection.
 * @throws AppraisalError SESSION_OTHER_MACHINE; as the verifier
 */
export async function assertOfCertificate(
  fresh: VerifiedAttestation,
  certified: VerifiedAttestation,
  verifier: AttestationVerifier,
): Promise<void> {
  let difference = machineDifference(certified, fresh, 'runtime');
  // The vendor may have rated the same firmware anew since the certificate was verified.
  if (difference?.isFirmware)
    difference = machineDifference(await verifier.verify(certified.attestation), fresh, 'runtime');
  if (difference === null) return;
  throw new AppraisalError(
    'SESSION_OTHER_MACHINE',
    `the evidence is of another machine than that in the certificate: they differ in ${difference.fact}`,
  );
}
