import { certificateReportData } from '../../lib/crypto/report-data.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { type CertificateEvidence, readEvidence } from '../../lib/x509/dstack-extensions.ts';
import type { Attestation } from '../evidence/attestation.ts';
import { decodeAttestation } from '../wire/decode.ts';
import { legacyAttestation } from './legacy-evidence.ts';

/** Evidence as a peer sent it, not decoded yet: that is done on a worker thread. */
export interface SentEvidence {
  readonly evidence: CertificateEvidence;
  /** 64 bytes of report data that the evidence must be bound to. */
  readonly reportData: Uint8Array;
  /** Identifies the peer whose quota pays for look-ups; null for evidence this process asked for itself. */
  readonly sender: string | null;
}

/**
 * Evidence in a certificate. It must be bound to the certificate's key: its report data are those of `ratls-cert` over
 * the SubjectPublicKeyInfo (notes/attestation.md section 9.4). The certificate's own signature, chain, times and names
 * are not used.
 * @returns null when the certificate has no evidence
 * @throws VerificationError CERTIFICATE_…, EXTENSION_MALFORMED
 */
export function evidenceInCertificate(der: Uint8Array, sender: string | null): SentEvidence | null {
  const certificate = parseCertificate(der);
  const evidence = readEvidence(certificate);
  return evidence === null ? null : { evidence, reportData: certificateReportData(certificate.spki), sender };
}

/**
 * Decodes the evidence and checks its report data before any verification, because that check costs nothing.
 * @throws VerificationError ATTESTATION_MALFORMED, EVENT_LOG_MALFORMED, QUOTE_…, REPORT_DATA_MISMATCH
 */
export function decodeSentEvidence({ evidence, reportData }: SentEvidence): Attestation {
  const attestation = attestationIn(evidence);
  if (!equalBytes(attestation.stack.reportData, reportData))
    throw new VerificationError('REPORT_DATA_MISMATCH', 'report data mismatch');
  return attestation;
}

function attestationIn(evidence: CertificateEvidence): Attestation {
  if (evidence.kind === 'versioned') return decodeAttestation(evidence.attestation);
  return legacyAttestation(evidence.quote, evidence.eventLog);
}

export function isSent(evidence: Attestation | SentEvidence): evidence is SentEvidence {
  return 'sender' in evidence;
}
