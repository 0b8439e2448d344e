import type { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import type { PolicyError } from '../../lib/errors/policy-error.ts';
import type { PolicyChange } from '../authorization/app-authorizer.ts';

/** A reason why a policy file does not allow a machine. */
export interface DenialReason {
  readonly error: AppraisalError | PolicyError;
  /** The entry that would allow it; null when there is none, or another denial reason has it. */
  readonly change: PolicyChange | null;
}
