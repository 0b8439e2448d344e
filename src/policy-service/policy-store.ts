import type { PolicySource } from '../kms/policy/file/file-policy.ts';
import type { Revision } from '../kms/authorization/revision.ts';
import type { Concern } from '../kms/policy/webhook/service-concerns.ts';

/** The policy at one moment. A whole answer comes from one of these. */
export interface PolicyReading extends PolicySource {
  readonly revision: Revision;
  /** False if this policy is known not to descend from that revision. */
  readonly follows: (earlier: Revision) => boolean;
}

/** Port: where a policy service has its policy. */
export interface PolicyStore {
  /** The error of a 503. Anybody may call the service, so the cause stays in the log. */
  readonly refusal: string;
  /** The policy as it is after this call has begun. @throws PolicyError */
  current(): Promise<PolicyReading>;
  concerns(): Concern[];
  /** The last revision that this process has served, while the policy lacks it. */
  missedRevision(): Revision | null;
  /** 0 while all parts of the policy can be used. */
  unusableSeconds(): number;
  close(): Promise<void>;
}
