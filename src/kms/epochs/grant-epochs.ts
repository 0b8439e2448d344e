import type { BootInfo } from '../../attestation/evidence/boot-info.js';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.js';
import { AppraisalError, sessionNotBound } from '../../lib/errors/appraisal-error.js';
import { PolicyError } from '../../lib/errors/policy-error.js';
import { invalidArgument } from '../../lib/errors/service-error.js';
import type { AppOperation, Authorization, KeyEpochs, KmsOperation, WantedEpochs } from '../app-authorizer.js';
import type { Keyring } from '../keyring.js';
import { bootStateOf } from './boot-state.js';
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
  readonly isOwn: (info: BootInfo, isKey: boolean) => boolean;
}

/**
 * The epochs that an allowed application gets, by every releasing method. Earlier keys open what was encrypted with
 * them. Later ones do not exist yet (spec/key-release.md sections 5.2 and 7.3).
 * @throws ServiceError INVALID_ARGUMENT; AppraisalError SESSION_NOT_BOUND, KEYS_LEAKED, ROOT_NOT_SHOWN;
 *   PolicyError EPOCH_NOT_HELD
 */
export function grantEpochs(
  request: EpochRequest,
  info: BootInfo,
  decision: Authorization,
  rules: GrantRules,
): KeyEpochs {
  const { operation, epochs: wanted, sessionBound = false } = request;
  const current = decision.epochs ?? { rootEpoch: 0, appEpoch: 0 };
  const rootEpoch = wanted?.rootEpoch ?? defaultRoot(request, decision, rules);
  const appEpoch = wanted?.appEpoch ?? current.appEpoch;
  if (rootEpoch > current.rootEpoch)
    throw invalidArgument(`root epoch ${rootEpoch} is not active; the current one is ${current.rootEpoch}`);
  if (appEpoch > current.appEpoch) throw invalidArgument('requested app epoch is not active');
  if (rootEpoch > 0 && !sessionBound && rules.isOwn(info, operation === 'app_get_key'))
    throw sessionNotBound('the policy requires session binding for this application');
  const granted = { rootEpoch, appEpoch };
  if (rules.keyring.firstSafeEpoch() > 0 || decision.leakedAppEpoch !== undefined)
    assertNoWayAcrossLeak(request, granted, decision, rules.keyring);
  return granted;
}

/**
 * The root of an application's keys, certificates and sealing key. A machine that has moved calls under a later root
 * than the one that its application stays on.
 */
export function applicationRoot(current: number, shown: number, stay = current): number {
  return Math.min(current, Math.max(shown, stay));
}

function defaultRoot(request: EpochRequest, decision: Authorization, { keyring, served }: GrantRules): number {
  const current = decision.epochs?.rootEpoch ?? 0;
  const { shownRoot = current, isPinned = false, isForBoot = false, subject } = request;
  // The pin of an earlier root is in the wanted epochs.
  if (isPinned) return current;
  const { appRootEpoch: stay = current } = decision;
  const root = applicationRoot(current, shownRoot, stay);
  if (gatewayRole(subject, decision) === 'gateway') return newestWithoutLeak(root, keyring);
  if (request.operation === 'app_get_key' && stay < served.oldestRootEpoch)
    throw new PolicyError(
      'EPOCH_NOT_HELD',
      `the policy keeps this application on root epoch ${stay}, which this KMS has left: its owner must undo that, or the operator of the KMS confirm it`,
    );
  if (isForBoot && root > shownRoot)
    throw new AppraisalError(
      'ROOT_NOT_SHOWN',
      `this application is on root epoch ${root}, and this address shows root epoch ${shownRoot}: call the KMS by a host name that begins with "root-${root}.". If the guest pins the earlier root, let it stay with \`dstack policy stay\` instead`,
    );
  return root;
}

/** Link certificates lead only to later roots, so guests of every root accept a gateway under the newest. */
function newestWithoutLeak(from: number, keyring: Keyring): number {
  let epoch = from;
  while (epoch < keyring.currentEpoch && !keyring.at(epoch + 1).followsLeak) epoch++;
  return epoch;
}

/**
 * A thief can compute or read the attested TLS keys of every machine that had leaked keys, and their evidence never
 * expires. So nothing from before a leak gets anything from after it.
 */
function assertNoWayAcrossLeak(
  request: EpochRequest,
  granted: KeyEpochs,
  { leakedAppEpoch = -1 }: Authorization,
  keyring: Keyring,
): void {
  const { verified, boundMachine, operation, sessionBound = false } = request;
  const { stage, root, isMeasured, isRootMeasured } = bootStateOf(boundMachine ?? verified, keyring);
  // The key of a boot flow's certificate is random, and is gone before any application runs.
  const isBootFlow = operation === 'app_get_key' && isMeasured && stage === 'without keys';
  const firstSafe = keyring.firstSafeEpoch(granted.rootEpoch);
  if (root !== null && root < firstSafe)
    throw leaked(
      `this machine booted under root epoch ${root}, which has leaked: deploy it with the new root as its pin`,
    );
  if (firstSafe > 0 && !isBootFlow && (root === null || !isRootMeasured)) assertTrustsSafeRoot(request, firstSafe);
  if (operation !== 'app_get_key') return;

  // Evidence names no app epoch, so only its stage can show that no application had its key.
  if (leakedAppEpoch >= 0 && granted.appEpoch > leakedAppEpoch && isMeasured && stage === 'running' && !sessionBound)
    throw sessionNotBound(
      'keys of this application have leaked, and this evidence may be from before that. A running program must bind its session, as our agent and client do since 0.4. A guest that boots needs its variables sealed again',
    );
  const isLeaked = granted.rootEpoch < keyring.firstSafeEpoch(root ?? 0) || granted.appEpoch <= leakedAppEpoch;
  if (isLeaked && stage === 'opening its disk')
    throw leaked('the key of this disk has leaked, and a new key slot would not protect it: boot on an empty disk');
}

/**
 * Where the evidence names no root, only the caller can tell which one its keys derive from. Its word counts on a bound
 * session alone: a thief can pose as the KMS to a machine of the leaked root, and pass its fresh requests on.
 */
function assertTrustsSafeRoot(request: EpochRequest, firstSafe: number): void {
  const { operation, sessionBound, shownRoot = firstSafe, trustedRoot } = request;
  const root = trustedRoot ?? shownRoot;
  if (root < firstSafe)
    throw leaked(`this caller trusts root epoch ${root}, which has leaked: deploy it with the new root as its pin`);
  if (!sessionBound) throw sessionNotBound('a root has leaked, and this evidence may be from before that');
  // Keys of the new root are new, but a certificate may be for a key that derives from the leaked one.
  if (operation === 'app_get_cert' && trustedRoot === undefined)
    throw leaked(
      'a root has leaked, and this caller does not say which root it trusts: deploy it with our agent or client of 0.4 or later, and the new root as its pin',
    );
}

function leaked(message: string): AppraisalError {
  return new AppraisalError('KEYS_LEAKED', message);
}
