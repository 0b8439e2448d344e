import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { CheckedCollateral } from '../dcap/checked-collateral.ts';
import { isEarly, STANDARD_UPDATE_DELAY } from '../dcap/tcb-recovery.ts';
import { acceptsStatus } from '../dcap/tcb-status.ts';
import { verifyQuoteWith } from '../dcap/verify-quote.ts';
import type { Quote } from '../tdx/quote.ts';
import type { AppraisalPolicy } from './policy.ts';
import { graceEnd, tcbClaims, type TcbFinding } from './tcb.ts';

/** Why and when a machine that is accepted today will be refused, unless its host is updated. */
export interface TcbOutlook {
  readonly stage: 'announced' | 'grace';
  /** A TCB status, or the code of a refusal. */
  readonly status: string;
  readonly advisoryIds: readonly string[];
  /** Unix seconds; an estimate while only announced, and null where there is none. */
  readonly refusedAt: number | null;
}

/** For an accepted finding; null unless it is accepted only for its grace period. */
export function graceOutlook(finding: TcbFinding, policy: AppraisalPolicy): TcbOutlook | null {
  const { status, advisoryIds } = finding;
  if (acceptsStatus(policy.acceptedTcbStatuses, status)) return null;
  return { stage: 'grace', status, advisoryIds: advisoryIds ?? [], refusedAt: graceEnd(finding, policy) };
}

/** Appraises a quote under Intel's early collateral, which becomes the standard one; null if it stays acceptable. */
export function announcedOutlook(
  quote: Quote,
  early: CheckedCollateral,
  policy: AppraisalPolicy,
  now: number,
): TcbOutlook | null {
  const stage = 'announced';
  try {
    const { status, advisoryIds, tcb: facts } = verifyQuoteWith(early, quote, now);
    const acceptedAt = (at: number): boolean =>
      tcbClaims({ status, advisoryIds, facts, at }, policy).every(({ refusal }) => refusal === null);
    if (acceptedAt(Infinity)) return null;
    const since = facts.outOfDateSince;
    if (since === undefined) return { stage, status, advisoryIds, refusedAt: null };
    const delay = isEarly(early.tcbInfo.tcbLevels, early.tcbInfo.issueDate) ? STANDARD_UPDATE_DELAY : 0;
    return { stage, status, advisoryIds, refusedAt: since + delay + (acceptedAt(since) ? policy.tcbGraceSeconds : 0) };
  } catch (error) {
    if (!(error instanceof VerificationError) || !/REVOKED$|LEVEL_NOT_FOUND$/.test(error.code)) throw error;
    return { stage, status: error.code, advisoryIds: [], refusedAt: null };
  }
}
