import type { QuoteVerdict } from '../dcap/verify-quote.ts';
import type { NsmDocument } from '../nitro/document.ts';
import type { SnpReport } from '../sev-snp/report.ts';
import type { SnpVerdict } from '../sev-snp/verify.ts';
import { type Verdict, verdictOf } from './appraise.ts';
import { type Claim, claimOf } from './claim.ts';
import { enclaveClaims } from './enclave.ts';
import { nitroTpmClaims } from './nitro-tpm.ts';
import type { AppraisalPolicy } from './policy.ts';
import { snpGuestClaims } from './snp-guest.ts';
import { tcbClaims } from './tcb.ts';
import { trustDomainClaims } from './trust-domain.ts';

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
