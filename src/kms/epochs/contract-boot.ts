// A contract records no compromise of an application, and a repaired version must be listed for the compromised app epoch
// to read its old data. So under a contract the owner chooses a boot's epoch, and the host does not (spec/key-release.md
// section 7.3).
import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import type { EpochSource } from '../authorization/app-authorizer.ts';
import { bootStateOf } from './boot-state.ts';
import type { Grant } from './compromised-keys.ts';
import type { EpochRequest } from './grant-epochs.ts';

/**
 * Allows a version to boot only under the newest app epoch that lists it.
 * @param hasKeys verifies the caller's proof, and is true if there is one
 * @throws AppraisalError APP_EPOCH_PINNED; what `hasKeys` and the policy throw
 */
export async function assertBootUnderNewestEpoch(
  request: EpochRequest,
  info: BootInfo,
  { decision, granted, keyring }: Grant,
  source: EpochSource,
  hasKeys: () => boolean,
): Promise<void> {
  const current = decision.epochs?.appEpoch ?? 0;
  if (source.kind !== 'monotonic' || request.isForBoot !== true || granted.appEpoch === current) return;
  const boot = bootStateOf(request.boundMachine ?? request.verified, keyring);
  const becomeCurrent = boot.isMeasured ? boot.stage === 'without keys' : boot.appEpoch === granted.appEpoch;
  if (!becomeCurrent || hasKeys()) return;
  for (let epoch = current; epoch > granted.appEpoch; epoch--)
    if (!(await source.omitsVersion(info, epoch)))
      throw new AppraisalError(
        'APP_EPOCH_PINNED',
        `this boot asks for app epoch ${granted.appEpoch}, but the contract lists its version for app epoch ${epoch}, and a version boots only under its newest one: remove the host's pin of the app epoch`,
      );
}
