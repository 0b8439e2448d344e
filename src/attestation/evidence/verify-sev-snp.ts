import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { mrConfigHostData, parseMrConfig } from '../sev-snp/mr-config.ts';
import { parseSnpReport, type SnpReport } from '../sev-snp/report.ts';
import { type SnpOptions, verifySnpReport } from '../sev-snp/verify.ts';
import type { Attestation, PlatformEvidence } from './attestation.ts';
import type { VerifiedAttestation } from './verified.ts';

/**
 * Verifies an SEV-SNP attestation: the report, its report data, and HOST_DATA, which must be the hash of the exact text
 * of `mrConfig` (notes/attestation.md section 5.2). Nothing signs the run-time events (trap T28), so they are ignored.
 * @throws as `verifySnpReport`; VerificationError REPORT_DATA_MISMATCH, SNP_HOST_DATA_MISMATCH, MR_CONFIG_MALFORMED
 */
export async function verifySevSnp(
  attestation: Attestation,
  platform: Extract<PlatformEvidence, { kind: 'sev-snp' }>,
  options: SnpOptions,
): Promise<VerifiedAttestation> {
  const report = parseSnpReport(platform.report);
  if (!equalBytes(report.reportData, attestation.stack.reportData))
    throw new VerificationError('REPORT_DATA_MISMATCH', 'amd sev-snp report_data mismatch');
  checkHostData(report, platform.mrConfig);
  const mrConfig = parseMrConfig(platform.mrConfig);
  const { tcbStatus, tcbProblem, validUntil, revocationChecked } = await verifySnpReport(
    report,
    platform.certChain,
    options,
  );
  return {
    variant: 'dstack-amd-sev-snp',
    attestation,
    reportData: report.reportData,
    platform: { kind: 'sev-snp', report, mrConfig, tcbProblem, revocationChecked },
    tcbStatus,
    advisoryIds: [],
    tcb: null,
    verifiedAt: options.now,
    validUntil,
  };
}

function checkHostData({ hostData }: SnpReport, document: string): void {
  const expected = mrConfigHostData(document);
  if (equalBytes(hostData, expected)) return;
  throw new VerificationError(
    'SNP_HOST_DATA_MISMATCH',
    `amd sev-snp HOST_DATA mismatch, quoted: ${hex(hostData)}, expected: ${hex(expected)}`,
  );
}
