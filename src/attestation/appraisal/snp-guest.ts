import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import type { SnpFirmware } from '../sev-snp/firmware.ts';
import { isDebugGuest } from '../sev-snp/guest-policy.ts';
import type { SnpReport } from '../sev-snp/report.ts';
import { type Claim, claimOf, contraindicated } from './claim.ts';
import type { AppraisalPolicy } from './policy.ts';

type SnpFirmwareFinding = Pick<SnpFirmware, 'tcbProblem'> & { readonly tcbStatus: string };

/**
 * The claims of an SEV-SNP guest. Verification already refuses a debuggable
 * guest; this second check holds even if that one changes. No policy relaxes it. Refusals: DEBUG_MODE,
 * TCB_STATUS_NOT_ACCEPTED.
 */
export function snpGuestClaims(
  report: SnpReport,
  firmware: SnpFirmwareFinding,
  policy: AppraisalPolicy,
): readonly Claim[] {
  return [
    isDebugGuest(report)
      ? contraindicated(
          'debug-disabled',
          false,
          new AppraisalError('DEBUG_MODE', 'the amd sev-snp guest may be debugged by its host'),
        )
      : claimOf('debug-disabled', 'affirming', true),
    claimOf('page-removal-hidden', 'none', null),
    statusClaim(firmware, policy),
    claimOf('advisories', 'none', null),
    claimOf('tcb-evaluation-number', 'none', null),
    // As on TDX, the launch measurement is compared with the image elsewhere, where images are known.
    claimOf('image-measured', 'none', null),
    claimOf('application-measured', 'affirming', true),
  ];
}

function statusClaim({ tcbStatus, tcbProblem }: SnpFirmwareFinding, { acceptedTcbStatuses }: AppraisalPolicy): Claim {
  const refused = (reason: string): Claim =>
    contraindicated('tcb-status', tcbStatus, new AppraisalError('TCB_STATUS_NOT_ACCEPTED', reason));
  if (tcbStatus === '') {
    if (tcbProblem !== null) return refused(tcbProblem);
    return acceptedTcbStatuses.includes('UpToDate')
      ? claimOf('tcb-status', 'none', '')
      : refused('firmware that was not checked is not accepted');
  }
  if (acceptedTcbStatuses.includes(tcbStatus))
    return claimOf('tcb-status', tcbStatus === 'UpToDate' ? 'affirming' : 'warning', tcbStatus);
  return refused(`TCB status ${tcbStatus} is not accepted${tcbProblem === null ? '' : `: ${tcbProblem}`}`);
}
