import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { AppraisalError, sessionNotBound } from '../../lib/errors/appraisal-error.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import type {
  AppOperation,
  Authorization,
  KeyEpochs,
  KmsOperation,
  WantedEpochs,
} from '../authorization/app-authorizer.ts';
import type { Keyring } from '../keys/keyring.ts';
import { gatewayRole } from './gateway-chains.ts';
import type { ServedEpochs } from './served-epochs.ts';

/** The part of a request that decides its epochs. */
export interface EpochRequest {
  readonly verified: VerifiedAttestation;
  readonly operation: AppOperation | KmsOperation;
  /** Missing for the current keys. */
  readonly epochs?: WantedEpochs;
  /** True when the connection is bound to this machine. */
  readonly sessionBound?: boolean;
  /** The evidence of that binding. It may be from later in the boot than `verified`, and then tells more. */
  readonly boundMachine?: VerifiedAttestation | null;
  /** The epoch of the root that the connection shows; missing for the current one. */
  readonly shownRoot?: number | undefined;
  /** The epoch of the root that the caller of a certificate or token names in its TLS handshake; missing for none. */
  readonly trustedRoot?: number | undefined;
  /** True when the caller has sent its pin. */
  readonly isPinned?: boolean;
  /** True when the caller takes the shown root for the root of its keys. */
  readonly isForBoot?: boolean;
  /** The subject of the requested certificate. */
  readonly subject?: string;
}

export interface GrantRules {
  readonly keyring: Keyring;
  readonly served: Pick<ServedEpochs, 'oldestRootEpoch'>;
  /** See `ownApplication`. */
  readonly isOwn: (info: BootInfo, isKeyRequest: boolean) => boolean;
}

/**
 * Decides the root epoch and the app epoch that an allowed application gets, for every releasing method. The
 * application may ask for earlier epochs than the current ones, to open what was encrypted under them, but not for
 * later ones (spec/key-release.md section 5.2).
 * @throws ServiceError INVALID_ARGUMENT; AppraisalError SESSION_NOT_BOUND, ROOT_NOT_SHOWN; PolicyError EPOCH_NOT_HELD
 */
export function grantEpochs(
  request: EpochRequest,
  info: BootInfo,
  decision: Authorization,
  rules: GrantRules,
): KeyEpochs {
  const { operation, epochs: wanted, sessionBound = false } = request;
  const current = decision.epochs ?? { rootEpoch: 0, appEpoch: 0 };
  const rootEpoch = wanted?.rootEpoch ?? defaultRootEpoch(request, decision, rules);
  const appEpoch = wanted?.appEpoch ?? current.appEpoch;
  if (rootEpoch > current.rootEpoch)
    throw invalidArgument(`root epoch ${rootEpoch} is not active; the current one is ${current.rootEpoch}`);
  // The epoch of a certificate is the measured one. So this replica's policy is behind, and another replica may sign.
  if (appEpoch > current.appEpoch && operation === 'app_get_cert')
    throw new PolicyError(
      'EPOCH_NOT_HELD',
      `this machine was started under app epoch ${appEpoch}, but the policy of this KMS is at app epoch ${current.appEpoch}`,
    );
  if (appEpoch > current.appEpoch) throw invalidArgument('requested app epoch is not active');
  // This KMS's stored TLS key leaks with the first root, and a thief could replay that key's evidence. A caller that
  // has this KMS's own application id therefore gets a later root only on a bound session.
  if (rootEpoch > 0 && !sessionBound && rules.isOwn(info, operation === 'app_get_key'))
    throw sessionNotBound("after a rotation of the root, the KMS's own application id requires session binding");
  return { rootEpoch, appEpoch };
}

/**
 * Returns the root epoch of an application's keys, certificates and sealing key. It is the root that the application
 * stays on, or the root that the connection shows if that is later: a machine that calls under a later root has moved
 * to it already. It is never later than the current root.
 * @param shown the epoch of the root under which this KMS has shown its TLS certificate to the caller
 * @param stay the root epoch on which the policy keeps the application
 */
export function applicationRoot(current: number, shown: number, stay = current): number {
  return Math.min(current, Math.max(shown, stay));
}

/**
 * Chooses the root epoch for a request that names none. It refuses keys if the policy keeps the application on a root
 * that this KMS has left. It also refuses a booting guest whose keys would be of a later root than the connection
 * shows, because that guest takes the shown root for the root of its keys.
 */
function defaultRootEpoch(request: EpochRequest, decision: Authorization, { served }: GrantRules): number {
  const current = decision.epochs?.rootEpoch ?? 0;
  const { shownRoot = current, isPinned = false, isForBoot = false, subject } = request;
  // A caller that pins an earlier root never gets here, because `epochsUnderPin` has made that root its wanted epoch.
  // So this caller pins the current root.
  if (isPinned) return current;
  // Link certificates let the guests of earlier roots trust a gateway of the current one.
  if (gatewayRole(subject, decision) === 'gateway') return current;
  const { appRootEpoch: stay = current } = decision;
  const root = applicationRoot(current, shownRoot, stay);
  if (request.operation === 'app_get_key' && stay < served.oldestRootEpoch)
    throw new PolicyError(
      'EPOCH_NOT_HELD',
      `the policy keeps this application on root epoch ${stay}, but this KMS has moved all applications to a later root: the policy's owner must undo that stay, unless the operator of the KMS confirms the rollback`,
    );
  if (isForBoot && root > shownRoot)
    throw new AppraisalError(
      'ROOT_NOT_SHOWN',
      `this application is on root epoch ${root}, but this address has a certificate of epoch ${shownRoot}: use a KMS host name that begins with "root-${root}.". If the guest pins epoch ${shownRoot}, look up ROOT_NOT_SHOWN in the manual instead`,
    );
  return root;
}
