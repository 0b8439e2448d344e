import type { BootInfo } from '../../attestation/evidence/boot-info.js';
import { AppraisalError } from '../../lib/errors/appraisal-error.js';
import { invalidArgument } from '../../lib/errors/service-error.js';
import type { AdmissionRequest } from '../admit.js';
import type { Authorization, KeyEpochs } from '../app-authorizer.js';
import type { Keyring } from '../keyring.js';

export interface GrantRules {
  readonly keyring: Keyring;
  /** See `ownApplication`. */
  readonly isOwn: (info: BootInfo, isKey: boolean) => boolean;
}

/**
 * The epochs that an allowed application gets, by every releasing method. Earlier keys open what was encrypted with
 * them. Later ones do not exist yet (spec/epochs.md section 6.2).
 * @throws ServiceError INVALID_ARGUMENT, AppraisalError SESSION_NOT_BOUND
 */
export function grantEpochs(
  { operation, epochs: wanted, sessionBound = false }: AdmissionRequest,
  info: BootInfo,
  decision: Authorization,
  { isOwn }: GrantRules,
): KeyEpochs {
  const current = decision.epochs ?? { rootEpoch: 0, appEpoch: 0 };
  const rootEpoch = wanted?.rootEpoch ?? current.rootEpoch;
  const appEpoch = wanted?.appEpoch ?? current.appEpoch;
  if (rootEpoch > 0 && !sessionBound && isOwn(info, operation === 'app_get_key'))
    throw new AppraisalError(
      'SESSION_NOT_BOUND',
      'session is not bound: the policy requires session binding for this application',
    );
  if (rootEpoch > current.rootEpoch)
    throw invalidArgument(`root epoch ${rootEpoch} is not active; the current one is ${current.rootEpoch}`);
  if (appEpoch > current.appEpoch) throw invalidArgument('requested app epoch is not active');
  return { rootEpoch, appEpoch };
}
