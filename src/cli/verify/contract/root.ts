import { kmsRootIn, whyNoKmsRoot } from '../../../attestation/event-log/kms-root.ts';
import type { Hex } from '../../../kms/policy/chain/abi.ts';
import type { Block, View } from '../../../kms/policy/chain/block.ts';
import { KMS } from '../../../kms/policy/chain/functions.ts';
import { blockNumbers, currentRoot } from '../../../kms/policy/chain/kms-contract.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { AppraisalError } from '../../../lib/errors/appraisal-error.ts';

/** Roots that are compared for the wording of a refusal. */
const NEWEST_ROOTS = 16;

/**
 * Only the current root passes, and it must be current in both blocks. A contract does not record why a root was
 * retired, so every retired one may have leaked.
 * @param provider the payload of the machine's event `key-provider`
 */
export async function rootObjection(view: View, provider: Uint8Array): Promise<AppraisalError | null> {
  const refuse = (reason: string): AppraisalError => new AppraisalError('KMS_ROOT_NOT_REGISTERED', reason);
  const root = kmsRootIn(provider);
  if (root === null) return refuse(whyNoKmsRoot(provider));
  const measured: Hex = `0x${hex(root)}`;
  const [confirmed, head] = await Promise.all([currentCa(view, view.confirmed), currentCa(view, view.head)]);
  if (measured === head && measured === confirmed) return null;
  const subject = `the machine's keys are from the root that ends in ${measured.slice(-16)}`;
  if (measured === head) return refuse(`${subject}, which is not confirmed yet (${blockNumbers(view)})`);
  if (head === '0x') return refuse(`${subject}, and DstackKms publishes no root`);
  return refuse(`${subject}, which ${await standingOf(view, measured)}`);
}

/** Before any epoch is registered, `kmsInfo` has the root. */
async function currentCa(view: View, block: Block): Promise<Hex> {
  const { kmsContract } = view.config;
  const current = await currentRoot(view, block);
  if (current === undefined) return (await block.read(kmsContract, KMS.kmsInfo))[1];
  return (await block.read(kmsContract, KMS.rootEpoch(BigInt(current.rootEpoch))))[0];
}

async function standingOf(view: View, measured: Hex): Promise<string> {
  const { rootEpoch = 0, latestRootEpoch = -1 } = (await currentRoot(view, view.head)) ?? {};
  for (let epoch = latestRootEpoch; epoch >= 0 && epoch > latestRootEpoch - NEWEST_ROOTS; epoch--) {
    const [ca] = await view.head.read(view.config.kmsContract, KMS.rootEpoch(BigInt(epoch)));
    if (ca !== measured) continue;
    return epoch < rootEpoch
      ? `DstackKms has retired (root epoch ${epoch}), perhaps because it leaked`
      : `DstackKms has not activated yet (root epoch ${epoch})`;
  }
  return 'is not the root of DstackKms';
}
