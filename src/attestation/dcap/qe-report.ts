import { sha256 } from '../../lib/crypto/sha256.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { VerifyingKey } from '../../lib/x509/verifying-key.ts';
import type { QuoteAuth } from '../tdx/quote-auth.ts';
import { isDebugEnclave, type SgxReport } from '../tdx/sgx-report.ts';
import { behindText, quotingEnclaveBehind } from './components-behind.ts';
import { maskedEqual } from './masked-equal.ts';
import type { QeIdentity } from './qe-identity.ts';
import { verifyRawP256 } from './raw-p256.ts';
import { judgementOf } from './tcb-recovery.ts';
import type { TcbJudgement } from './tcb-status.ts';

/** Intel allows any length, but every quoting enclave in use writes 32 bytes (trap T30). */
const QE_AUTH_DATA_LENGTH = 32;

/**
 * Verifies that a quoting enclave on the platform of `pckKey` certified the attestation key, and that the enclave
 * matches Intel's QE identity: steps 6, 7 and 8 of notes/attestation.md section 6.3, in that order.
 * @returns the status of the quoting enclave
 * @throws VerificationError with one of the QE_… codes
 */
export function checkQuotingEnclave(auth: QuoteAuth, pckKey: VerifyingKey, identity: QeIdentity): TcbJudgement {
  checkQeReport(auth, pckKey);
  checkPolicy(auth.qeReport, identity);
  const level = identity.tcbLevels.find(({ isvSvn }) => auth.qeReport.isvSvn >= isvSvn);
  if (level === undefined) {
    const { isvSvn } = auth.qeReport;
    const behind = behindText(quotingEnclaveBehind(identity.tcbLevels, isvSvn));
    throw new VerificationError('QE_TCB_LEVEL_NOT_FOUND', `no QE TCB level for ISV SVN ${isvSvn}${behind}`);
  }
  return judgementOf(level, identity.tcbLevels, identity.issueDate);
}

/**
 * Verifies that some enclave on the platform of `pckKey` certified the attestation key: steps 6 and 7, which need no
 * collateral.
 * @throws VerificationError QE_REPORT_SIGNATURE_INVALID, QE_AUTH_DATA_LENGTH, QE_REPORT_DATA_MISMATCH
 */
export function checkQeReport(auth: QuoteAuth, pckKey: VerifyingKey): void {
  if (!verifyRawP256(pckKey, auth.qeReport.raw, auth.qeReportSignature)) {
    throw new VerificationError('QE_REPORT_SIGNATURE_INVALID', 'the QE report is not signed by the PCK key');
  }
  checkKeyBinding(auth);
}

/** The first half of the enclave's report data is a digest of the key it made; the second half is not checked. */
export function checkKeyBinding(auth: QuoteAuth): void {
  if (auth.qeAuthData.length !== QE_AUTH_DATA_LENGTH) {
    throw new VerificationError(
      'QE_AUTH_DATA_LENGTH',
      `QE authentication data of ${auth.qeAuthData.length} bytes instead of ${QE_AUTH_DATA_LENGTH}`,
    );
  }
  const digest = sha256(auth.attestationKey, auth.qeAuthData);
  if (!equalBytes(digest, auth.qeReport.reportData.subarray(0, 32))) {
    throw new VerificationError(
      'QE_REPORT_DATA_MISMATCH',
      'the QE report is not about the attestation key of this quote',
    );
  }
}

function checkPolicy(report: SgxReport, identity: QeIdentity): void {
  if (!equalBytes(report.mrSigner, identity.mrSigner))
    throw new VerificationError('QE_MRSIGNER_MISMATCH', 'the QE is not signed by the expected signer');
  if (isDebugEnclave(report)) throw new VerificationError('QE_DEBUG', 'Debug mode is enabled in the QE');
  if (report.isvProdId !== identity.isvProdId) {
    throw new VerificationError(
      'QE_ISVPRODID_MISMATCH',
      `QE product ${report.isvProdId} instead of ${identity.isvProdId}`,
    );
  }
  if (((report.miscSelect ^ identity.miscSelect) & identity.miscSelectMask) !== 0) {
    throw new VerificationError('QE_MISCSELECT_MISMATCH', 'the QE has another MISCSELECT than its identity');
  }
  if (!maskedEqual(report.attributes, identity.attributes, identity.attributesMask)) {
    throw new VerificationError('QE_ATTRIBUTES_MISMATCH', 'the QE has other attributes than its identity');
  }
}
