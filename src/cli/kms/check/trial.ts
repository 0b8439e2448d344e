import type { Problem } from '../../../kms/health/readiness.ts';
import { messageChain } from '../../../lib/errors/base.ts';

/**
 * One rule holds for every row. What was tried, and would keep the KMS from starting or from releasing keys to the
 * applications that it is configured for, has `failed`. A `warning` is only for a KMS that still serves.
 * A KMS that lacks the current root of a peer has `failed` too: it would release the wrong keys.
 * `test/cli/kms/check-faults.test.ts` holds this against a real KMS.
 */
export type TrialStatus = 'ok' | 'warning' | 'failed';

/** Something a KMS needs, tried without side effects. */
export interface Trial {
  readonly subject: string;
  /** What was tried, such as a path or a URL without secrets. */
  readonly tried: string;
  readonly status: TrialStatus;
  readonly says: string;
  /** What this row could not find out, for the list of things not checked. */
  readonly untried?: string;
}

/** Milliseconds that a service has to answer. */
export const PATIENCE_MS = 5_000;

export type Outcome = Pick<Trial, 'status' | 'says' | 'untried'>;

/** Something that is wrong, judged by the rule of `TrialStatus`. */
export function fault(says: string, { stillServes }: { readonly stillServes: boolean }): Outcome {
  return { status: stillServes ? 'warning' : 'failed', says };
}

/** The result of a readiness check, in the words of the KMS. */
export function outcomeOf(problem: Problem | null, ifNone: string): Outcome {
  if (problem === null) return { status: 'ok', says: ifNone };
  return { status: problem.status, says: `${problem.reason}: ${problem.detail}` };
}

/** Tries one thing; an error is a failure with its reason. */
export async function trial(
  subject: string,
  tried: string,
  run: () => Promise<Partial<Outcome> & Pick<Outcome, 'says'>>,
): Promise<Trial> {
  try {
    return { subject, tried, status: 'ok', ...(await run()) };
  } catch (error) {
    return { subject, tried, status: 'failed', says: withAccessAdvice(error) };
  }
}

/** The text of an error, and what to do if it is a lack of permission. */
function withAccessAdvice(error: unknown): string {
  const isForbidden = [error, Reflect.get(Object(error), 'cause')].some(
    (one) => Reflect.get(Object(one), 'code') === 'EACCES',
  );
  const advice = `; run this as the user of the KMS, or if that is user ${process.geteuid?.()}, give it access`;
  return messageChain(error) + (isForbidden ? advice : '');
}
