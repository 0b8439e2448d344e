import { contractFunction, type Hex, ZERO_ADDRESS } from '../../kms/policy/chain/abi.ts';
import type { Block } from '../../kms/policy/chain/block.ts';

const MIN_DELAY = contractFunction<[], bigint>('getMinDelay()', 'uint256')();
const THRESHOLD = contractFunction<[], bigint>('getThreshold()', 'uint256')();

/** In lower case; null when nobody has the role. */
export async function accountOf(block: Block, contract: Hex, role: 'owner' | 'pendingOwner'): Promise<Hex | null> {
  const account = await block.probe(contract, contractFunction<[], Hex>(`${role}()`, 'address')());
  return account === null || account === ZERO_ADDRESS ? null : (account.toLowerCase() as Hex);
}

/** Seconds; null unless the account is an OpenZeppelin TimelockController. */
export async function delayOf(block: Block, account: Hex): Promise<bigint | null> {
  const delay = await block.probe(account, MIN_DELAY);
  return delay !== null && (await block.accountKind(account)) === 'contract' ? delay : null;
}

/** null unless the contract is a Safe. */
export function thresholdOf(block: Block, account: Hex): Promise<bigint | null> {
  return block.probe(account, THRESHOLD);
}
