// Reads the owners of the contracts, the delay of their timelocks, and the operations that are waiting.
import { contractFunction, type Hex, ZERO_ADDRESS } from '../../../kms/policy/chain/abi.js';
import type { Block, View } from '../../../kms/policy/chain/block.js';
import type { Quorum } from '../../../kms/policy/chain/quorum.js';
import { PolicyError } from '../../../lib/errors/policy-error.js';
import { accountOf, delayOf, thresholdOf } from '../../chain/accounts.js';
import { describeWaiting, type WaitingChange } from '../../chain/describe.js';
import { Timelocks } from '../../chain/timelock.js';

const OWNER = contractFunction<[], Hex>('owner()', 'address')();

/** `unknown`: the contract names no owner, or could not be asked. `nobody`: the ownership was given up. */
export type Owner =
  | { readonly kind: 'unknown' | 'nobody' }
  | { readonly kind: 'account' | 'contract'; readonly address: Hex }
  | { readonly kind: 'safe'; readonly address: Hex; readonly threshold: number }
  | { readonly kind: 'timelock'; readonly address: Hex; readonly delaySeconds: number };

export interface Ownership {
  readonly owner: Owner;
  /** Has been offered the ownership, and can take it at any time. */
  readonly pendingOwner: Owner | null;
}

export interface Governance {
  readonly kms: Ownership;
  readonly application: Ownership;
  readonly waiting: readonly WaitingChange[];
  /** Describes each read that failed. The list of waiting changes is complete only if this is empty. */
  readonly gaps: readonly string[];
}

const UNKNOWN: Ownership = { owner: { kind: 'unknown' }, pendingOwner: null };

/** For a chain whose newest block no quorum has. An older block could lack a change that is waiting. */
export function unreadGovernance({ message }: PolicyError): Governance {
  return { kms: UNKNOWN, application: UNKNOWN, waiting: [], gaps: [`the owners could not be read: ${message}`] };
}

/** A failure of the providers becomes a gap, because the verdict does not rest on any of this. */
export async function readGovernance({ head, config }: View, quorum: Quorum, appId: Hex): Promise<Governance> {
  const { kmsContract } = config;
  const gaps: string[] = [];
  const attempt = <T>(subject: string, work: Promise<T>): Promise<T | null> =>
    work.catch((error: unknown) => {
      if (!(error instanceof PolicyError)) throw error;
      gaps.push(`${subject} could not be read: ${error.message}`);
      return null;
    });
  const kms = (await attempt('the owner of DstackKms', ownershipOf(head, kmsContract))) ?? UNKNOWN;
  const application = (await attempt("the application's owner", ownershipOf(head, appId))) ?? UNKNOWN;

  const timelocks = new Timelocks(head, quorum);
  const waiting: WaitingChange[] = [];
  const search = async (address: Hex): Promise<void> => {
    const { waiting: operations = [], gap = null } = (await timelocks.at(address)) ?? {};
    if (gap !== null) gaps.push(`timelock ${address} was not searched ${gap}`);
    for (const operation of operations)
      waiting.push(await describeWaiting({ head, kmsContract, appId }, address, operation));
  };
  const owners = [kms, application].flatMap(ownersIn);
  for (const address of new Set(owners.flatMap((owner) => (owner.kind === 'timelock' ? [owner.address] : []))))
    await attempt(`timelock ${address}`, search(address));
  if (owners.some(({ kind }) => kind === 'unknown' || kind === 'contract'))
    gaps.push('an owner is of no known kind, so its changes cannot be listed');
  return { kms, application, waiting, gaps };
}

export function ownersIn({ owner, pendingOwner }: Ownership): readonly Owner[] {
  return pendingOwner === null ? [owner] : [owner, pendingOwner];
}

async function ownershipOf(head: Block, contract: Hex): Promise<Ownership> {
  const [owner, pending] = await Promise.all([head.probe(contract, OWNER), accountOf(head, contract, 'pendingOwner')]);
  return {
    owner: owner === null ? { kind: 'unknown' } : await ownerAt(head, owner.toLowerCase() as Hex),
    pendingOwner: pending === null ? null : await ownerAt(head, pending),
  };
}

async function ownerAt(head: Block, address: Hex): Promise<Owner> {
  if (address === ZERO_ADDRESS) return { kind: 'nobody' };
  // An account with delegated code still obeys its key, whatever that code answers.
  if ((await head.accountKind(address)) !== 'contract') return { kind: 'account', address };
  const delay = await delayOf(head, address);
  if (delay !== null) return { kind: 'timelock', address, delaySeconds: Number(delay) };
  const threshold = await thresholdOf(head, address);
  return threshold === null ? { kind: 'contract', address } : { kind: 'safe', address, threshold: Number(threshold) };
}
