import { type BootInfo, withLegacyDeviceId } from '../../../attestation/evidence/boot-info.ts';
import type { Authorization } from '../../authorization/app-authorizer.ts';
import type { Block, View } from './block.ts';
import { blockNumbers, type Generation, generationAt, verifyContract } from './kms-contract.ts';
import { type ContractDecision, epochCall, oldCall, type DecisionRequest } from './requests.ts';

export interface Denial {
  readonly isAllowed: false;
  readonly reason: string;
  /** The head allows it: there is nothing to do but wait. */
  readonly isPending: boolean;
  /** The machine as the contract saw it. */
  readonly info: BootInfo;
}

export type Verdict = { readonly isAllowed: true; readonly authorization: Authorization } | Denial;

type BlockDecision = ContractDecision & Generation & Pick<Denial, 'info'>;

/**
 * Allows only what the confirmed block and the head both allow, for the same epochs (spec/chain.md section 2.4).
 * @throws PolicyError BACKEND_CHAIN_UNAVAILABLE; NOT_REGISTERED for a value that no contract can list
 */
export async function decide(view: View, request: DecisionRequest): Promise<Verdict> {
  const confirmed = await askAt(view, view.confirmed, request);
  if (!confirmed.isAllowed) return deny(view, request, confirmed);
  const { gatewayAppId, epochs } = confirmed;
  if (view.head !== view.confirmed) {
    // Without selectors the head would answer about its own epochs, and a key that it has revoked would go out.
    const wanted = {
      rootEpoch: request.wanted?.rootEpoch ?? epochs?.rootEpoch ?? 0,
      appEpoch: request.wanted?.appEpoch ?? epochs?.appEpoch ?? 0,
    };
    const { isAllowed, reason, info, epochs: headEpochs } = await askAt(view, view.head, { ...request, wanted });
    if (!isAllowed) return { isAllowed, reason, info, isPending: false };
    if (epochs !== undefined && headEpochs === undefined && wanted.rootEpoch + wanted.appEpoch > 0)
      return { isAllowed: false, reason: 'the contract no longer has epochs', info, isPending: false };
  }
  return { isAllowed: true, authorization: { gatewayAppId, ...(epochs === undefined ? {} : { epochs }) } };
}

export function usesLegacyDeviceIds({ config: { nitroDeviceId } }: View, { hasEpochs }: Generation): boolean {
  return nitroDeviceId === undefined ? !hasEpochs : nitroDeviceId === 'legacy';
}

async function deny(view: View, request: DecisionRequest, { reason, info }: BlockDecision): Promise<Denial> {
  if (request.as === 'kms') await verifyContract(view);
  // The refusal stands whether or not the head answers.
  const isPending = await askAt(view, view.head, request).then(
    ({ isAllowed }) => isAllowed,
    () => false,
  );
  const note = isPending ? `; the entry that allows it is not confirmed yet (${blockNumbers(view)})` : '';
  return { isAllowed: false, reason: reason + note, isPending, info };
}

async function askAt(view: View, block: Block, request: DecisionRequest): Promise<BlockDecision> {
  const generation = await generationAt(view, block);
  const info = usesLegacyDeviceIds(view, generation) ? withLegacyDeviceId(request.info) : request.info;
  // Until the first roots are registered, the calls with epochs refuse everything but a bootstrap.
  const withEpochs = generation.rootCount > 0 || (generation.hasEpochs && request.operation === 'kms_bootstrap');
  const call = (withEpochs ? epochCall : oldCall)({ ...request, info });
  const outcome = await block.call(view.config.kmsContract, call);
  if (outcome.kind === 'reverted' && request.as === 'app') {
    const reason = `the application's contract reverted: ${outcome.reason || 'no reason given'}`;
    return { ...generation, info, isAllowed: false, reason };
  }
  return { ...generation, info, ...(await block.read(view.config.kmsContract, call)) };
}
