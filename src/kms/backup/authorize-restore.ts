import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';
import type { AdmissionRules } from '../admission/admit.ts';
import type { CurrentRoot } from '../authorization/app-authorizer.ts';
import { isDenial } from '../authorization/denial.ts';
import { ownBootInfo, type OwnEvidence, verifyOwnEvidence } from '../self/own-evidence.ts';
import type { BackupHeader } from './backup-file.ts';
import { hashesIn } from './backup-state.ts';

export interface RestoreRules extends Pick<AdmissionRules, 'authorizer' | 'appraisal'> {
  readonly evidence: OwnEvidence;
  readonly verifier: AttestationVerifier;
  readonly enforceSelfAuthorization: boolean;
}

/**
 * Checks that the policy lets this machine serve, and with these roots. Roots after the current one are checked when
 * they are activated, so a backup from the middle of a rotation can be restored.
 * @returns the current root epoch by the policy
 * @throws AppraisalError, PolicyError NOT_REGISTERED; ServiceError INVALID_ARGUMENT, NOT_READY
 */
export async function authorizeRestore({ roots }: BackupHeader, rules: RestoreRules): Promise<number> {
  const current = await askPolicy(rules).catch((cause: unknown) => {
    throw isDenial(cause)
      ? withContext(cause, 'KMS is not allowed to restore')
      : new ServiceError('NOT_READY', `no policy decision about this KMS: ${messageChain(cause)}`);
  });
  const held = `the backup has root epochs up to ${roots.length - 1}`;
  if (current === undefined) {
    if (roots.length > 1) throw invalidArgument(`${held}, and the policy does not say which is current`);
    return 0;
  }
  const { rootEpoch } = current;
  if (rootEpoch >= roots.length) throw invalidArgument(`${held}, but ${rootEpoch} is current: use a later backup`);
  if (hashesIn({ roots }).hashAt(rootEpoch) !== current.rootEpochHash)
    throw invalidArgument(`the roots of the backup up to epoch ${rootEpoch} are not the registered ones`);
  return rootEpoch;
}

async function askPolicy(rules: RestoreRules): Promise<CurrentRoot | undefined> {
  const { evidence, verifier, appraisal, authorizer } = rules;
  if (!rules.enforceSelfAuthorization) return authorizer.currentRoot();
  const own = await ownBootInfo(await verifyOwnEvidence(evidence, verifier), appraisal, authorizer);
  return (await authorizer.authorizeKms(own, 'kms_serve')).epochs;
}
