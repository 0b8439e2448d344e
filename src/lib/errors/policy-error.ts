import { DstackError } from './base.ts';

/** A refusal by the release policy, or the reason why it could not decide. */
export type PolicyCode =
  | 'NOT_REGISTERED'
  | 'BACKEND_UNAVAILABLE'
  | 'BACKEND_CHAIN_UNAVAILABLE'
  | 'BACKEND_ANSWER_INVALID'
  | 'EPOCH_NOT_HELD';

/**
 * NOT_REGISTERED: the evidence is genuine and acceptable, but the policy does not list it.
 * The BACKEND_… codes: there was no decision, so nothing is released. BACKEND_CHAIN_UNAVAILABLE: the policy service
 * answered, but could not read the chain that decides.
 * EPOCH_NOT_HELD: the policy wants keys of a generation that this KMS does not have.
 */
export class PolicyError extends DstackError<PolicyCode> {}

/** The files of the caller's own OS image cannot be fetched. The message is for the caller, the cause for the log. */
export class ImageUnavailable extends PolicyError {
  /** The end of the message, which names neither the service nor the image. */
  readonly reason: string;

  constructor(code: PolicyCode, message: string, options: { readonly cause?: unknown; readonly reason?: string } = {}) {
    super(code, message, options);
    this.reason = options.reason ?? message;
  }
}

/** The policy's rules for an application cannot be read. The message is for the caller, the cause for the log. */
export class MalformedRules extends PolicyError {}

/** The policy lacks a revision that was in force, as after a restore. */
export class PolicyWentBack extends PolicyError {}

/** Tells the caller which fields `cause` is about, if any. They must be names from our schemas, not text of the policy. */
export function namingFields(cause: PolicyError, fields: readonly string[]): PolicyError {
  if (fields.length === 0) return cause;
  return new MalformedRules(cause.code, `the policy has a malformed ${fields.join(', ')}; see the log of the KMS`, {
    cause,
  });
}
