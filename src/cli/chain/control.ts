// Follows the control of a contract through its timelocks, to the accounts that hold it.
import { contractFunction, type Hex, keccak, ZERO_ADDRESS, ZERO_HASH } from '../../kms/policy/chain/abi.ts';
import type { Block } from '../../kms/policy/chain/block.ts';
import { accountOf, thresholdOf } from './accounts.ts';
import { inParallel } from './in-parallel.ts';
import type { Timelock, Timelocks } from './timelock.ts';

export const HAS_ROLE = contractFunction<[Hex, Hex], boolean>('hasRole(bytes32,address)', 'bool');
const OWNER = contractFunction<[], Hex>('owner()', 'address')();
export const PROPOSER = keccak('PROPOSER_ROLE');
const [CANCELLER, EXECUTOR] = [keccak('CANCELLER_ROLE'), keccak('EXECUTOR_ROLE')];
/** OpenZeppelin 5 uses the first, and earlier versions use the second. */
const ADMINISTRATOR = [ZERO_HASH, keccak('TIMELOCK_ADMIN_ROLE')];
/** Timelocks in a row whose roles are read. Timelocks may also have roles in each other. */
const MAX_DEPTH = 3;

/** `unknown`: the contract names no owner, or could not be asked. `nobody`: the ownership was given up. */
export type Owner =
  | { readonly kind: 'unknown' | 'nobody' }
  | { readonly kind: 'account'; readonly address: Hex; readonly isDelegated?: true }
  | { readonly kind: 'contract'; readonly address: Hex }
  | { readonly kind: 'safe'; readonly address: Hex; readonly threshold: number }
  | TimelockOwner;

interface TimelockOwner {
  readonly kind: 'timelock';
  readonly address: Hex;
  readonly delaySeconds: number;
  /** They can schedule any change. */
  readonly proposers: readonly Owner[];
  /** They can give and take every role at once. The timelock itself is left out. */
  readonly administrators: readonly Owner[];
  /** They are no proposers, but can stop a revocation: cancellers, and executors unless a proposer or anybody may execute. */
  readonly blockers: readonly Owner[];
  /** False if others may have these roles too. */
  readonly rolesAreComplete: boolean;
}

export interface Ownership {
  readonly owner: Owner;
  /** Has been offered the ownership, and can take it at any time. */
  readonly pendingOwner: Owner | null;
}

export async function ownershipOf(head: Block, timelocks: Timelocks, contract: Hex): Promise<Ownership> {
  const [owner, pending] = await Promise.all([head.probe(contract, OWNER), accountOf(head, contract, 'pendingOwner')]);
  return {
    owner: owner === null ? { kind: 'unknown' } : await ownerAt(head, timelocks, owner.toLowerCase() as Hex),
    pendingOwner: pending === null ? null : await ownerAt(head, timelocks, pending),
  };
}

async function ownerAt(head: Block, timelocks: Timelocks, address: Hex, depth = 0): Promise<Owner> {
  if (address === ZERO_ADDRESS) return { kind: 'nobody' };
  // An account with delegated code still obeys its key, whatever that code answers.
  const kind = await head.accountKind(address);
  if (kind !== 'contract') return { kind: 'account', address, ...(kind === 'delegated' && { isDelegated: true }) };
  const timelock = await timelocks.at(address);
  if (timelock === null) {
    const threshold = await thresholdOf(head, address);
    return threshold === null ? { kind: 'contract', address } : { kind: 'safe', address, threshold: Number(threshold) };
  }
  const isRead = depth < MAX_DEPTH;
  const holdersOf = async (...roles: readonly Hex[]): Promise<readonly Hex[]> =>
    isRead ? [...(await presentHolders(head, timelock, roles))] : [];
  const [proposing, administering, cancelling, executing] = await Promise.all([
    holdersOf(PROPOSER),
    holdersOf(...ADMINISTRATOR),
    holdersOf(CANCELLER),
    holdersOf(EXECUTOR),
  ]);
  // The zero address as an executor stands for anybody.
  const needsExecutors = !executing.some((holder) => holder === ZERO_ADDRESS || proposing.includes(holder));
  const blocking = new Set([...cancelling, ...(needsExecutors ? executing : [])]).difference(new Set(proposing));
  const described = (holders: readonly Hex[]): Promise<Owner[]> =>
    inParallel(holders, (holder) => ownerAt(head, timelocks, holder, depth + 1));
  const [proposers, administrators, blockers] = await Promise.all([
    described(proposing),
    described(administering),
    described([...blocking]),
  ]);
  const rolesAreComplete = isRead && timelock.gap === null;
  return {
    kind: 'timelock',
    address,
    delaySeconds: Number(timelock.delay),
    proposers,
    administrators,
    blockers,
    rolesAreComplete,
  };
}

async function presentHolders(head: Block, { address, grants }: Timelock, roles: readonly Hex[]): Promise<Set<Hex>> {
  const candidates = grants.filter(({ role, account }) => roles.includes(role) && account !== address);
  const holders = await inParallel(candidates, async ({ role, account }) =>
    (await head.read(address, HAS_ROLE(role, account))) ? [account] : [],
  );
  return new Set(holders.flat());
}

/** True for an owner of unknown kind, and for a timelock that one key controls or whose controllers are not all known. */
export function isDoubtful(owner: Owner): boolean {
  if (owner.kind !== 'timelock') return owner.kind === 'unknown' || owner.kind === 'contract';
  const isWeak = (holder: Owner): boolean =>
    holder.kind === 'safe' ? holder.threshold < 2 : holder.kind === 'account' || isDoubtful(holder);
  return !owner.rolesAreComplete || [...owner.proposers, ...owner.administrators, ...owner.blockers].some(isWeak);
}

export function ownerInWords(owner: Owner): string {
  switch (owner.kind) {
    case 'unknown':
      return 'an UNKNOWN owner';
    case 'nobody':
      return 'nobody';
    case 'account':
      return `${owner.address} (a single key${owner.isDelegated ? ', with delegated code' : ''})`;
    case 'contract':
      return `${owner.address} (a contract of UNKNOWN kind)`;
    case 'safe':
      return `${owner.address} (a Safe with threshold ${owner.threshold})`;
    case 'timelock': {
      const holders = (role: string, all: readonly Owner[]): string => {
        const names = [...all.map(ownerInWords), ...(owner.rolesAreComplete ? [] : ['UNKNOWN others'])];
        return names.length === 0 ? `no ${role}` : `${role} ${names.join(' and ')}`;
      };
      const roles = `${holders('proposer', owner.proposers)}; ${holders('administrator', owner.administrators)}`;
      const blockers = owner.blockers.map((one) => `; ${ownerInWords(one)} can block a change`).join('');
      return `${owner.address} (a timelock of ${owner.delaySeconds} s) [${roles}${blockers}]`;
    }
  }
}
