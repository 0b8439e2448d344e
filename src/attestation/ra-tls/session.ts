import { type SessionBinding, sessionReportData } from '../../lib/crypto/session-report-data.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import type { AttestationVerifier } from '../evidence/attestation-verifier.js';
import { appInfo } from '../evidence/measurements.js';
import type { VerifiedAttestation } from '../evidence/verified.js';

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
 * True when both are evidence of the same machine, boot and application. Compares the measurements at the end of the
 * boot, so events that the application emitted in between do not matter.
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function isSameMachine(a: VerifiedAttestation, b: VerifiedAttestation): boolean {
  const [one, other] = [a, b].map((verified) => appInfo(verified, { view: 'boot-time' }));
  if (one === undefined || other === undefined || a.variant !== b.variant) return false;
  const fields = [
    'appId',
    'composeHash',
    'instanceId',
    'deviceId',
    'mrSystem',
    'mrAggregated',
    'osImageHash',
    'keyProviderInfo',
  ] as const;
  return fields.every((field) => equalBytes(one[field], other[field]));
}
