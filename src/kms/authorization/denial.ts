import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';

/** True when the policy clearly refused, as opposed to not answering. */
export function isDenial(error: unknown): error is AppraisalError | PolicyError {
  return error instanceof AppraisalError || (error instanceof PolicyError && error.code === 'NOT_REGISTERED');
}

/** For `catch`: tells callers what failed where they would see only "internal error". The cause stays in the log. */
export function explainOutage(message: string): (cause: unknown) => never {
  return (cause) => {
    const isHidden =
      cause instanceof PolicyError && ['BACKEND_UNAVAILABLE', 'BACKEND_ANSWER_INVALID'].includes(cause.code);
    throw isHidden ? new ServiceError('INTERNAL_ERROR', message, { cause }) : cause;
  };
}

/**
 * Puts `context` before the reason. Upstream's clients expect this prefix on denials and on chain outages. Other errors
 * are unchanged.
 */
export function denialInContext(error: unknown, context: string): unknown {
  const isOutage = error instanceof PolicyError && error.code === 'BACKEND_CHAIN_UNAVAILABLE';
  return isDenial(error) || isOutage ? withContext(error, context) : error;
}
