import type { BootInfo } from '../../attestation/evidence/boot-info.js';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.js';
import { AppraisalError, sessionNotBound } from '../../lib/errors/appraisal-error.js';
import { PolicyError } from '../../lib/errors/policy-error.js';
import { invalidArgument } from '../../lib/errors/service-error.js';
import type {
  AppOperation,
  Authorization,
  KeyEpochs,
  KmsOperation,
  WantedEpochs,
} from '../authorization/app-authorizer.js';
import type { Keyring } from '../keys/keyring.js';
import { NO_LEAK } from './app-leak.js';
import { type BootState, bootStateOf } from './boot-state.js';
import { gatewayRole } from './gateway-chains.js';
import type { ServedEpochs } from './served-epochs.js';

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
 * later ones (spec/key-release.md sections 5.2 and 7.3).
 * @throws ServiceError INVALID_ARGUMENT; AppraisalError SESSION_NOT_BOUND, KEYS_LEAKED, ROOT_NOT_SHOWN; PolicyError
 *   EPOCH_NOT_HELD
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
  if (appEpoch > current.appEpoch) throw invalidArgument('requested app epoch is not active');
  // This KMS's stored TLS key leaks with the first root, and a thief could replay that key's evidence. A caller that
  // has this KMS's own application id therefore gets a later root only on a bound session.
  if (rootEpoch > 0 && !sessionBound && rules.isOwn(info, operation === 'app_get_key'))
    throw sessionNotBound("after a rotation of the root, the KMS's own application id requires session binding");
  const granted = { rootEpoch, appEpoch };
  if (rules.keyring.firstSafeEpoch() > 0 || decision.leakedAppEpoch !== undefined)
    assertNoWayAcrossLeak(request, granted, decision, rules.keyring);
  return granted;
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
function defaultRootEpoch(request: EpochRequest, decision: Authorization, { keyring, served }: GrantRules): number {
  const current = decision.epochs?.rootEpoch ?? 0;
  const { shownRoot = current, isPinned = false, isForBoot = false, subject } = request;
  // A caller that pins an earlier root never gets here, because `epochsUnderPin` has made that root its wanted epoch.
  // So this caller pins the current root.
  if (isPinned) return current;
  const { appRootEpoch: stay = current } = decision;
  const root = applicationRoot(current, shownRoot, stay);
  if (gatewayRole(subject, decision) === 'gateway') return newestWithoutLeak(root, keyring);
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

/**
 * Returns the newest root epoch, up to the current one, that no leak separates from epoch `from`. A gateway gets its
 * certificate from that root, because link certificates let the guests of earlier roots trust it too.
 */
function newestWithoutLeak(from: number, keyring: Keyring): number {
  let epoch = from;
  while (epoch < keyring.currentEpoch && !keyring.at(epoch + 1).followsLeak) epoch++;
  return epoch;
}

/**
 * Refuses a request by which a thief of leaked keys could get keys or certificates from after the leak. The thief can
 * compute or read the attested TLS keys of every machine that had leaked keys, and the evidence for those TLS keys
 * never expires. It also refuses leaked keys to a machine that asks for them to open its disk.
 */
function assertNoWayAcrossLeak(
  request: EpochRequest,
  granted: KeyEpochs,
  { leakedAppEpoch = NO_LEAK }: Authorization,
  keyring: Keyring,
): void {
  const boot = bootStateOf(request.boundMachine ?? request.verified, keyring);
  assertMachineHasLeftLeakedRoot(request, boot, keyring.firstSafeEpoch(granted.rootEpoch));
  if (request.operation !== 'app_get_key') return;

  const isAfterAppLeak = leakedAppEpoch >= 0 && granted.appEpoch > leakedAppEpoch;
  if (isAfterAppLeak) assertEvidenceIsNotReplayed(request, boot);
  const areKeysLeaked =
    granted.rootEpoch < keyring.firstSafeEpoch(boot.root ?? 0) || granted.appEpoch <= leakedAppEpoch;
  if (areKeysLeaked && boot.stage === 'opening its disk')
    throw keysLeakedError(
      'the key of this disk has leaked, and a new key slot would not protect it: boot on an empty disk, and keep this one if you still need its data',
    );
}

/**
 * Refuses a machine that booted under a leaked root and asks for something under a root from after the leak. If its
 * evidence does not prove which root it booted under, the caller must show that it trusts a root from after the leak.
 * @param firstSafe the first root epoch after the last leak, or 0 if no root before the granted one has leaked
 */
function assertMachineHasLeftLeakedRoot(request: EpochRequest, boot: BootState, firstSafe: number): void {
  if (boot.root !== null && boot.root < firstSafe)
    throw keysLeakedError(
      `this machine booted under root epoch ${boot.root}, which has leaked: copy its data out while it runs, and then deploy it with the new root as its pin, on an empty disk`,
    );
  // A boot flow that has no keys yet need not show that. The key of its certificate is random, and is gone before any
  // application runs, so a thief cannot have it.
  const isBootFlow = request.operation === 'app_get_key' && boot.isMeasured && boot.stage === 'without keys';
  const provesItsRoot = boot.root !== null && boot.isRootMeasured;
  if (firstSafe > 0 && !isBootFlow && !provesItsRoot) assertTrustsSafeRoot(request, firstSafe);
}

/**
 * Refuses a caller whose evidence proves no root, unless its TLS handshake is under a root from after the leak. The
 * handshake counts only on a bound session, because a thief can pose as the KMS to a machine of the leaked root, and
 * pass that machine's fresh requests on.
 * @param firstSafe the first root epoch after the last leak
 */
function assertTrustsSafeRoot(request: EpochRequest, firstSafe: number): void {
  const { operation, sessionBound, shownRoot = firstSafe, trustedRoot } = request;
  const root = trustedRoot ?? shownRoot;
  if (root < firstSafe)
    throw keysLeakedError(
      `this caller trusts root epoch ${root}, which has leaked: copy its data out while it runs, and then deploy it with the new root as its pin, on an empty disk`,
    );
  if (!sessionBound)
    throw sessionNotBound(
      'a root has leaked, and this evidence may predate the leak. Call with the agent or client of dstack-node, which bind their sessions',
    );
  // A certificate may be requested for a key that derives from the leaked root, so its caller must name the root that
  // it trusts. A request for keys need not, since it gets keys that derive from the new root.
  if (operation === 'app_get_cert' && trustedRoot === undefined)
    throw keysLeakedError(
      'a root has leaked, and this caller does not say which root it trusts: deploy it with the agent or client of dstack-node, and the new root as its pin',
    );
}

/**
 * Demands a bound session of a running machine that asks for keys from after its application's leak. Evidence names no
 * app epoch, so it may be from before the leak, and for a TLS key that the thief can derive. A bound session shows that
 * the machine itself is calling.
 */
function assertEvidenceIsNotReplayed({ sessionBound = false }: EpochRequest, boot: BootState): void {
  if (boot.isMeasured && boot.stage === 'running' && !sessionBound)
    throw sessionNotBound(
      'keys of this application have leaked, and this evidence may predate the leak. From a running program, call with the agent or client of dstack-node. If a booting guest gets this, seal its variables again',
    );
}

function keysLeakedError(message: string): AppraisalError {
  return new AppraisalError('KEYS_LEAKED', message);
}
