// Anyone who has compromised keys can compute or read the attested TLS keys of every machine that had them, and the
// evidence for those TLS keys never expires. These rules keep later keys from such a caller (spec/key-release.md
// section 7.4).
import { AppraisalError, sessionNotBound } from '../../lib/errors/appraisal-error.ts';
import { type BootState, bootStateOf } from './boot-state.ts';
import type { Grant } from './compromised-keys.ts';
import type { EpochRequest } from './grant-epochs.ts';

/**
 * Allows something from after a compromise only on evidence that an attacker cannot have kept from before it. It runs
 * after `assertSafeCurrentKeys`, which denies evidence that names compromised keys.
 * @throws AppraisalError SESSION_NOT_BOUND, KEYS_LEAKED
 */
export function assertNotReplayed(request: EpochRequest, { decision, granted, keyring }: Grant): void {
  const firstSafe = keyring.firstSafeEpoch(granted.rootEpoch);
  const isKeyRequest = request.operation === 'app_get_key';
  const isAfterAppLeak = isKeyRequest && granted.appEpoch > (decision.leakedAppEpoch ?? Infinity);
  if (firstSafe === 0 && !isAfterAppLeak) return;

  const boot = bootStateOf(request.boundMachine ?? request.verified, keyring);
  // The key of a boot flow's certificate is random, and is gone before any application runs.
  const isBootFlow = isKeyRequest && boot.isMeasured && boot.stage === 'without keys';
  const provesItsRoot = boot.root !== null && boot.isRootMeasured;
  if (firstSafe > 0 && !isBootFlow && !provesItsRoot) assertTrustsSafeRoot(request, firstSafe);
  if (isAfterAppLeak) assertRunningMachineIsBound(request, boot);
}

/**
 * Denies a caller whose evidence proves no root, unless its TLS handshake is under a safe root. The handshake counts
 * only on a bound session, because an attacker can pose as the KMS to a machine of the compromised root, and pass that
 * machine's fresh requests on.
 * @param firstSafe the first root epoch after the last compromise
 */
function assertTrustsSafeRoot(request: EpochRequest, firstSafe: number): void {
  const { operation, sessionBound, shownRoot = firstSafe, trustedRoot } = request;
  const root = trustedRoot ?? shownRoot;
  if (root < firstSafe)
    throw new AppraisalError(
      'KEYS_LEAKED',
      `this caller trusts root epoch ${root}, which has leaked: copy its data out while it runs, and then deploy it with the new root as its pin, on an empty disk`,
    );
  if (!sessionBound)
    throw sessionNotBound(
      'a root has leaked, and this evidence may predate the leak. Call with the agent or client of dstack-node, which bind their sessions',
    );
  // A certificate may be requested for a key that derives from the compromised root, so its caller must name the root
  // that it trusts. A request for keys need not, since it gets keys that derive from the new root.
  if (operation === 'app_get_cert' && trustedRoot === undefined)
    throw new AppraisalError(
      'KEYS_LEAKED',
      'a root has leaked, and this caller does not say which root it trusts: deploy it with the agent or client of dstack-node, and the new root as its pin',
    );
}

/** A running machine's evidence may be for a TLS key that derives from compromised keys. Binding shows that the machine itself calls. */
function assertRunningMachineIsBound({ sessionBound = false }: EpochRequest, boot: BootState): void {
  if (boot.isMeasured && boot.stage === 'running' && !sessionBound)
    throw sessionNotBound(
      'keys of this application have leaked, and this evidence may predate the leak. From a running program, call with the agent or client of dstack-node. If a booting guest gets this, seal its variables again',
    );
}
