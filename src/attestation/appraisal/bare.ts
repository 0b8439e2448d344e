import type { QuoteVerdict } from '../dcap/verify-quote.js';
import type { NsmDocument } from '../nitro/document.js';
import type { SnpReport } from '../sev-snp/report.js';
import type { SnpVerdict } from '../sev-snp/verify.js';
import { type Verdict, verdictOf } from './appraise.js';
import { type Claim, claimOf } from './claim.js';
import { enclaveClaims } from './enclave.js';
import { nitroTpmClaims } from './nitro-tpm.js';
import type { AppraisalPolicy } from './policy.js';
import { snpGuestClaims } from './snp-guest.js';
import { tcbClaims } from './tcb.js';
import { trustDomainClaims } from './trust-domain.js';

// Appraisal of evidence that came alone, without event log and configuration: it names no application.

/** @param at when the quote was verified, unix seconds */
export function judgeQuote(
  { status, advisoryIds, tcb, report }: QuoteVerdict,
  at: number,
  policy: AppraisalPolicy,
): Verdict {
  const found = tcbClaims({ status, advisoryIds, facts: tcb, at }, policy);
  return report.kind === 'sgx'
    ? verdictOfBare('sgx', sgxClaims(found))
    : verdictOfBare('tdx', trustDomainClaims(report, found));
}

export function judgeReport(report: SnpReport, verdict: SnpVerdict, policy: AppraisalPolicy): Verdict {
  return verdictOfBare('sev-snp', snpGuestClaims(report, verdict, policy));
}

export function judgeDocument(document: NsmDocument, policy: AppraisalPolicy): Verdict {
  const { platform } = document;
  return verdictOfBare(
    platform,
    platform === 'nitro-enclave' ? enclaveClaims(document, null, policy) : nitroTpmClaims(),
  );
}

/** Verification refuses the quotes of debuggable enclaves. */
function sgxClaims(tcb: readonly Claim[]): readonly Claim[] {
  return [
    claimOf('debug-disabled', 'affirming', true),
    claimOf('page-removal-hidden', 'none', null),
    ...tcb,
    claimOf('image-measured', 'none', null),
  ];
}

function verdictOfBare(hardware: string, claims: readonly Claim[]): Verdict {
  return verdictOf([
    claimOf('hardware', 'affirming', hardware),
    ...claims.filter(({ name }) => name !== 'application-measured'),
    claimOf('application-measured', 'none', null),
    claimOf('measurements-listed', 'none', null),
  ]);
}
