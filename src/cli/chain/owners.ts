import { contractFunction, type Hex, ZERO_ADDRESS } from '../../kms/policy/chain/abi.js';
import type { Plan } from './plan.js';

const MIN_DELAY = contractFunction<[], bigint>('getMinDelay()', 'uint256')();
const THRESHOLD = contractFunction<[], bigint>('getThreshold()', 'uint256')();

/** null when nobody has the role. */
export async function accountOf({ view }: Plan, contract: Hex, role: 'owner' | 'pendingOwner'): Promise<Hex | null> {
  const account = await view.head.probe(contract, contractFunction<[], Hex>(`${role}()`, 'address')());
  return account === ZERO_ADDRESS ? null : account;
}

/** Seconds; null unless the account is an OpenZeppelin TimelockController. */
export async function delayOf({ view: { head } }: Plan, account: Hex): Promise<bigint | null> {
  const delay = await head.probe(account, MIN_DELAY);
  return delay !== null && (await head.accountKind(account)) === 'contract' ? delay : null;
}

export async function checkOwner(plan: Plan, subject: string, contract: Hex): Promise<void> {
  const owner = await describe(plan, await accountOf(plan, contract, 'owner'));
  const pending = await accountOf(plan, contract, 'pendingOwner');
  if (pending === null) return plan.note('ok', subject, owner);
  plan.note('missing', subject, `still ${owner}: ${await describe(plan, pending)} has not accepted the ownership`);
  plan.add('pendingOwner', contract, 'acceptOwnership()');
}

async function describe(plan: Plan, account: Hex | null): Promise<string> {
  if (account === null) return 'nobody';
  const kind = await plan.view.head.accountKind(account);
  if (kind === 'key') return `${account} (a single key)`;
  if (kind === 'delegated') return `${account} (a single key, with delegated code)`;
  const delay = await delayOf(plan, account);
  if (delay !== null) return `${account} (a timelock of ${delay} s)`;
  const threshold = await plan.view.head.probe(account, THRESHOLD);
  return `${account} (${threshold === null ? 'a contract' : `a Safe with threshold ${threshold}`})`;
}
