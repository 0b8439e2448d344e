import type { AppraisalPolicy } from '../attestation/appraisal/policy.ts';
import type { VerifiedAttestation } from '../attestation/evidence/verified.ts';
import { Recent } from '../lib/async/recent.ts';
import { messageChain } from '../lib/errors/base.ts';
import { isDenial } from '../kms/authorization/denial.ts';
import { ownBootInfo, verifyOwnEvidence } from '../kms/self/own-evidence.ts';
import { type AttestationInfo, type AttestationInfoDependencies, describeMachine } from './attestation-info.ts';

/** The policy's decision about this machine as a KMS. */
export interface Registration {
  readonly state: 'allowed' | 'denied' | 'undecided' | 'not asked';
  /** Why it is denied or undecided; "" otherwise. */
  readonly reason: string;
}

/** How far onboarding is, apart from the keys. */
export interface Progress {
  /** null when this machine can make no valid evidence. */
  readonly machine: AttestationInfo | null;
  readonly registration: Registration;
}

export interface ProgressOptions extends AttestationInfoDependencies {
  readonly appraisal: AppraisalPolicy;
  readonly enforceSelfAuthorization: boolean;
}

/** The page asks every few seconds, so evidence is used for a while. Bootstrap itself always makes new evidence. */
const EVIDENCE_MS = 10 * 60 * 1000;

/** For the operator, who can do something about every reason: nothing here throws. */
export function createProgress(options: ProgressOptions): () => Promise<Progress> {
  const evidence = new Recent(() => verifyOwnEvidence(options.evidence, options.verifier), { maxAgeMs: EVIDENCE_MS });
  return async () => {
    try {
      const verified = await evidence.get();
      return { machine: await describeMachine(verified, options), registration: await register(verified, options) };
    } catch (error) {
      return { machine: null, registration: { state: 'undecided', reason: messageChain(error) } };
    }
  };
}

async function register(
  verified: VerifiedAttestation,
  { appraisal, authorizer, enforceSelfAuthorization }: ProgressOptions,
): Promise<Registration> {
  if (!enforceSelfAuthorization) return { state: 'not asked', reason: '' };
  try {
    await authorizer.authorizeKms(await ownBootInfo(verified, appraisal, authorizer), 'kms_bootstrap');
    return { state: 'allowed', reason: '' };
  } catch (error) {
    return { state: isDenial(error) ? 'denied' : 'undecided', reason: messageChain(error) };
  }
}
