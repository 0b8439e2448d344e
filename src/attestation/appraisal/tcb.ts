import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { behindText } from '../dcap/components-behind.ts';
import { acceptsStatus, needsConfiguration } from '../dcap/tcb-status.ts';
import type { TcbFacts } from '../dcap/verify-quote.ts';
import { type Claim, claimOf, contraindicated } from './claim.ts';
import type { AppraisalPolicy } from './policy.ts';

/** TCB status of a platform, as verification found it. */
export interface TcbFinding {
  readonly status: string;
  /** null where the vendor publishes no advisories with the status. */
  readonly advisoryIds: readonly string[] | null;
  /** null where the status has neither date nor edition. */
  readonly facts: TcbFacts | null;
  /** When the evidence was verified, unix seconds; fractions are dropped, as the grace period is in whole seconds. */
  readonly at: number;
}

/**
 * The three claims about firmware and microcode: `tcb-status`, `advisories`, `tcb-evaluation-number`. With `UpToDate`,
 * advisories need no action; with any other accepted status, each advisory must be accepted as well. Refusals:
 * TCB_STATUS_NOT_ACCEPTED, ADVISORY_NOT_ACCEPTED, TCB_EVALUATION_TOO_OLD.
 */
export function tcbClaims(finding: TcbFinding, policy: AppraisalPolicy): Claim[] {
  const behind = behindText(finding.facts?.behind ?? []);
  const status = statusClaim(finding, policy, behind);
  // Both refusals are shown together, so only the first says what is behind.
  return [
    status,
    advisoryClaim(finding, policy, status.refusal === null ? behind : ''),
    evaluationClaim(finding, policy),
  ];
}

/** The last unix second of the grace period of a status that is not accepted otherwise; null where it has none. */
export function graceEnd(
  { status, facts }: Pick<TcbFinding, 'status' | 'facts'>,
  { acceptedTcbStatuses, tcbGraceSeconds }: AppraisalPolicy,
): number | null {
  if (facts === null || tcbGraceSeconds <= 0 || status === 'Revoked' || status === '') return null;
  // A machine that was refused for its configuration gains nothing by also falling out of date.
  const wasAccepted = !needsConfiguration(status) || acceptedTcbStatuses.some(needsConfiguration);
  const start = (wasAccepted ? facts.outOfDateSince : null) ?? facts.tcbDate;
  return start === null ? null : start + tcbGraceSeconds;
}

function statusClaim(finding: TcbFinding, policy: AppraisalPolicy, behind: string): Claim {
  const { status, at } = finding;
  // Verification already refuses `Revoked`; no list of accepted statuses can allow it.
  if (status !== 'Revoked' && acceptsStatus(policy.acceptedTcbStatuses, status))
    return claimOf('tcb-status', status === 'UpToDate' ? 'affirming' : 'warning', status);
  const end = graceEnd(finding, policy);
  if (end !== null && Math.floor(at) <= end) return claimOf('tcb-status', 'warning', status);
  const ended = end === null ? '' : `; its grace period ended on ${new Date(end * 1000).toISOString().slice(0, 10)}`;
  return contraindicated(
    'tcb-status',
    status,
    new AppraisalError('TCB_STATUS_NOT_ACCEPTED', `TCB status ${status} is not accepted${ended}${behind}`),
  );
}

function advisoryClaim(
  { status, advisoryIds }: TcbFinding,
  { acceptedAdvisoryIds }: AppraisalPolicy,
  behind: string,
): Claim {
  if (advisoryIds === null) return claimOf('advisories', 'none', null);
  if (advisoryIds.length === 0 || status === 'UpToDate') return claimOf('advisories', 'affirming', advisoryIds);
  const unaccepted = acceptedAdvisoryIds === 'any' ? [] : advisoryIds.filter((id) => !acceptedAdvisoryIds.includes(id));
  if (unaccepted.length === 0) return claimOf('advisories', 'warning', advisoryIds);
  return contraindicated(
    'advisories',
    advisoryIds,
    new AppraisalError(
      'ADVISORY_NOT_ACCEPTED',
      `TCB status ${status} with advisories not accepted: ${unaccepted.join(', ')}${behind}`,
    ),
  );
}

/** The edition number is Intel's: other platforms have none, and a minimum does not apply to them. */
function evaluationClaim({ facts }: TcbFinding, { minimumTcbEvaluationNumber: least }: AppraisalPolicy): Claim {
  if (facts === null) return claimOf('tcb-evaluation-number', 'none', null);
  const { evaluationDataNumber: found } = facts;
  if (found >= least) return claimOf('tcb-evaluation-number', 'affirming', found);
  return contraindicated(
    'tcb-evaluation-number',
    found,
    new AppraisalError('TCB_EVALUATION_TOO_OLD', `TCB evaluation data number ${found} is below ${least}`),
  );
}
