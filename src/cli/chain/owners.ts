import type { Hex } from '../../kms/policy/chain/abi.ts';
import { isDoubtful, ownerInWords, ownershipOf } from './control.ts';
import type { Plan } from './plan.ts';

export async function checkOwner(plan: Plan, subject: string, contract: Hex): Promise<void> {
  const { owner, pendingOwner } = await ownershipOf(plan.view.head, plan.timelocks, contract);
  if (pendingOwner === null) return plan.note(isDoubtful(owner) ? 'warning' : 'ok', subject, ownerInWords(owner));
  plan.note(
    'missing',
    subject,
    `still ${ownerInWords(owner)}: ${ownerInWords(pendingOwner)} has not accepted the ownership`,
  );
  plan.add('pendingOwner', contract, 'acceptOwnership()');
}
