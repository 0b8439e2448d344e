// Reads the owners of the contracts, the delay of their timelocks, and the operations that are waiting.
import type { Hex } from '../../../kms/policy/chain/abi.ts';
import type { View } from '../../../kms/policy/chain/block.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import { type Owner, type Ownership, ownershipOf } from '../../chain/control.ts';
import { describeWaiting, type WaitingChange } from '../../chain/describe.ts';
import type { EventReader } from '../../chain/event-reader.ts';
import { inParallel } from '../../chain/in-parallel.ts';
import { Timelocks } from '../../chain/timelock.ts';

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

/**
 * A failure of the providers becomes a gap, because the verdict does not rest on any of this.
 * @param newer the endpoints that know later blocks, in words
 */
export async function readGovernance(
  { head, config }: View,
  events: EventReader,
  appId: Hex,
  newer: readonly string[],
): Promise<Governance> {
  const { kmsContract } = config;
  const gaps = [...newer];
  const attempt = <T>(subject: string, work: Promise<T>): Promise<T | null> =>
    work.catch((error: unknown) => {
      if (!(error instanceof PolicyError)) throw error;
      gaps.push(`${subject} could not be read: ${error.message}`);
      return null;
    });
  const timelocks = new Timelocks(head, events);
  const read = async (subject: string, contract: Hex): Promise<Ownership> =>
    (await attempt(subject, ownershipOf(head, timelocks, contract))) ?? UNKNOWN;
  const [kms, application] = await Promise.all([
    read('the owner of DstackKms', kmsContract),
    read("the application's owner", appId),
  ]);

  const waiting: WaitingChange[] = [];
  const search = async (address: Hex): Promise<void> => {
    const { waiting: operations = [], gap = null } = (await timelocks.at(address)) ?? {};
    if (gap !== null) gaps.push(`timelock ${address} was not searched completely: ${gap}`);
    waiting.push(
      ...(await inParallel(operations, (one) => describeWaiting({ head, kmsContract, appId }, address, one))),
    );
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
