import type { Hex } from '../../kms/policy/chain/abi.js';
import { accountInWords, accountOf } from './accounts.js';
import type { Plan } from './plan.js';

export async function checkOwner(plan: Plan, subject: string, contract: Hex): Promise<void> {
  const { head } = plan.view;
  const owner = await accountInWords(head, await accountOf(head, contract, 'owner'));
  const pending = await accountOf(head, contract, 'pendingOwner');
  if (pending === null) return plan.note('ok', subject, owner);
  plan.note(
    'missing',
    subject,
    `still ${owner}: ${await accountInWords(head, pending)} has not accepted the ownership`,
  );
  plan.add('pendingOwner', contract, 'acceptOwnership()');
}
