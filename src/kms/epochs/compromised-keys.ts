// Compromised keys are never a machine's current keys (spec/key-release.md section 7.3). The host chooses the epochs
// that a boot asks for, so this file lists the one case that is allowed, and denies every other.
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import type { Authorization, KeyEpochs } from '../authorization/app-authorizer.ts';
import type { Keyring } from '../keys/keyring.ts';
import { NO_LEAK } from './app-leak.ts';
import { bootStateOf } from './boot-state.ts';
import type { EpochRequest } from './grant-epochs.ts';

/** Which keys of one application are compromised. */
export interface Compromise {
  /** All earlier roots are compromised. A root that is made after a compromise counts once it is current. */
  readonly firstSafeRoot: number;
  /** `NO_LEAK` if no app epoch is compromised. */
  readonly lastAppEpoch: number;
}

export function compromiseOf({ epochs, leakedAppEpoch = NO_LEAK }: Authorization, keyring: Keyring): Compromise {
  return { firstSafeRoot: keyring.firstSafeEpoch(epochs?.rootEpoch ?? 0), lastAppEpoch: leakedAppEpoch };
}

export function isCompromised({ rootEpoch, appEpoch }: KeyEpochs, compromise: Compromise): boolean {
  return rootEpoch < compromise.firstSafeRoot || appEpoch <= compromise.lastAppEpoch;
}

/** A release that the policy has allowed. */
export interface Grant {
  readonly decision: Authorization;
  readonly granted: KeyEpochs;
  readonly keyring: Keyring;
}

/**
 * Denies everything to a machine whose evidence names compromised keys as its own. Allows compromised keys only to a
 * machine that runs under safe keys, so that it can decrypt its old data. No setting waives this.
 * @param provenEpochs verifies the caller's proof, and returns the epochs of its key; null without a proof
 * @throws AppraisalError KEYS_LEAKED; what `provenEpochs` throws
 */
export function assertSafeCurrentKeys(
  request: EpochRequest,
  { decision, granted, keyring }: Grant,
  provenEpochs: () => KeyEpochs | null,
): void {
  const compromise = compromiseOf(decision, keyring);
  const { firstSafeRoot, lastAppEpoch } = compromise;
  if (firstSafeRoot === 0 && lastAppEpoch === NO_LEAK) return;

  const boot = bootStateOf(request.boundMachine ?? request.verified, keyring);
  if (boot.root !== null && boot.root < firstSafeRoot)
    throw denied(
      `this machine booted under root epoch ${boot.root}, which has leaked: copy its data out while it runs, and then deploy it with the new root as its pin, on an empty disk`,
    );
  if (boot.appEpoch !== null && boot.appEpoch <= lastAppEpoch)
    throw denied(
      `this machine was started under app epoch ${boot.appEpoch}, which has leaked: deploy it on an empty disk, and pin no earlier app epoch`,
    );
  if (!isCompromised(granted, compromise)) return;

  // An epoch that the evidence lacks is unknown, and SEV-SNP and enclaves measure no end of the boot. So on every
  // platform it is the proof that shows safe keys: a machine has none before its boot has fetched them.
  const hasSafeKeys = (): boolean => {
    const proven = provenEpochs();
    return proven !== null && !isCompromised(proven, compromise);
  };
  const isAllowed =
    request.operation === 'app_get_key' &&
    (boot.stage === 'running' || !boot.isMeasured) &&
    // Under a compromised root's address, that root is the default of a caller that asks for its current keys.
    (request.shownRoot ?? firstSafeRoot) >= firstSafeRoot &&
    hasSafeKeys();
  if (!isAllowed)
    throw denied(
      `the keys of root epoch ${granted.rootEpoch} and app epoch ${granted.appEpoch} have leaked, and only a running machine that proves later keys may read old data with them: boot on an empty disk, with newly sealed variables and no pin of an earlier epoch`,
    );
}

function denied(message: string): AppraisalError {
  return new AppraisalError('KEYS_LEAKED', message);
}
