import type { AttestationVerifier } from '../attestation/evidence/attestation-verifier.ts';
import { PolicyError } from '../lib/errors/policy-error.ts';
import { ServiceError } from '../lib/errors/service-error.ts';
import { withContext } from '../lib/errors/with-context.ts';
import type { AdmissionRules } from '../kms/admission/admit.ts';
import { isDenial } from '../kms/authorization/denial.ts';
import { OWN_VIEW, type OwnEvidence, ownBootInfo, verifyOwnEvidence } from '../kms/self/own-evidence.ts';

/**
 * Onboard is plain HTTP: an attacker on the path may have shown the operator another machine's values. Once registered,
 * they would let that machine have the root keys.
 */
const REGISTERED_BEFORE =
  'Register only what you computed from image and compose file, and remove whatever else was registered for this KMS: it lets another machine have the root keys';

interface BootstrapRules extends Pick<AdmissionRules, 'appraisal' | 'authorizer' | 'refused'> {
  readonly evidence: OwnEvidence;
  readonly verifier: AttestationVerifier;
}

/**
 * Checks with the policy that this machine may hold root keys, using fresh evidence (notes/kms.md section 7, step 4).
 * @param refusal outermost text of every refusal
 * @throws AppraisalError, PolicyError NOT_REGISTERED for a clear no; ServiceError INTERNAL_ERROR when there was no
 *   decision
 */
export async function authorizeBootstrap(
  refusal: string,
  { evidence, verifier, appraisal, authorizer, refused }: BootstrapRules,
): Promise<void> {
  const { verified, info } = await verifyOwnEvidence(evidence, verifier)
    .then(async (own) => ({ verified: own, info: await ownBootInfo(own, appraisal, authorizer) }))
    .catch((cause: unknown) => {
      throw new ServiceError('INTERNAL_ERROR', `${refusal}: failed to build local KMS boot info`, { cause });
    });
  try {
    await authorizer.authorizeKms(info, 'kms_bootstrap');
  } catch (cause) {
    if (isDenial(cause))
      refused?.({ verified, vmConfig: '', view: OWN_VIEW.view, operation: 'kms_bootstrap' }, info, cause);
    throw isDenial(cause)
      ? withContext(withContext(advised(cause), 'boot denied'), refusal)
      : new ServiceError('INTERNAL_ERROR', `${refusal}: failed to call KMS auth check`, { cause });
  }
}

function advised(denial: unknown): unknown {
  return denial instanceof PolicyError
    ? new PolicyError(denial.code, `${denial.message}. ${REGISTERED_BEFORE}`, { cause: denial.cause })
    : denial;
}
