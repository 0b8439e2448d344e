// Reads the events of DstackKms and DstackApp (notes/kms.md section 17.3, notes/epochs.md section 9.5). The
// contracts cannot enumerate their lists or their applications.
import { type Hex, keccak, ZERO_HASH } from '../../kms/policy/chain/abi.js';
import type { Block } from '../../kms/policy/chain/block.js';
import type { Quorum } from '../../kms/policy/chain/quorum.js';
import { addressIn, type ChainEvent, eventsIn, searchEvents } from './events.js';
import { type List, LISTS } from './known-calls.js';

export const APP_DEPLOYED = keccak('AppDeployedViaFactory(address,address)');
const APP_REGISTERED = keccak('AppRegistered(address)');
const OWNER_CHANGED = keccak('OwnershipTransferred(address,address)');
const EPOCH_CHANGED = keccak('EpochPolicyChanged(bytes32,bytes32,uint256,bool)');
const BY_POLICY = new Map(LISTS.map((list) => [keccak(list.policy), list]));
/** The events of epoch 0, and of contracts without epochs. */
const BY_EVENT = new Map(
  LISTS.flatMap((list) =>
    ['Added', 'Removed'].map((verb) => [keccak(`${list.setter}${verb}(bytes32)`), { list, adds: verb === 'Added' }]),
  ),
);
const KINDS = [OWNER_CHANGED, APP_DEPLOYED, APP_REGISTERED, EPOCH_CHANGED, ...BY_EVENT.keys()];

export interface PastChange {
  readonly list: List;
  readonly value: Hex;
  readonly adds: boolean;
  readonly epoch: bigint;
  readonly block: number;
}

export interface Deployment {
  readonly appId: Hex;
  /** The account that called the factory. */
  readonly deployer: Hex;
  readonly event: ChainEvent;
}

export interface ContractHistory {
  readonly changes: readonly PastChange[];
  /** The oldest first. */
  readonly deployments: readonly Deployment[];
  /** Every id that DstackKms knows, whoever has made its contract. */
  readonly applications: readonly Hex[];
  /** Where other events may be; null if there are no others. */
  readonly gap: string | null;
}

export async function readHistory(head: Block, quorum: Quorum, address: Hex): Promise<ContractHistory> {
  const filter = { address, kinds: KINDS };
  const { events, gap } = await searchEvents(quorum, filter, head.header.number, (page) => page.some(isFirstOwner));
  const deployments = events
    .filter(({ topics }) => topics[0] === APP_DEPLOYED)
    .map((event) => ({ appId: addressIn(event.topics[1]), deployer: addressIn(event.topics[2]), event }));
  const registered = events.filter(({ topics }) => topics[0] === APP_REGISTERED).map(({ data }) => addressIn(data));
  const applications = [...new Set([...registered, ...deployments.map(({ appId }) => appId)])];
  return { changes: events.flatMap(changesIn), deployments, applications, gap };
}

/** The owner and the entries with which the factory made an application. @throws PolicyError */
export async function readCreation(
  quorum: Quorum,
  { appId, event: { block, index } }: Deployment,
): Promise<{ readonly owner: Hex; readonly entries: readonly PastChange[] }> {
  const inBlock = await eventsIn(quorum, { address: appId, kinds: KINDS }, block, block);
  const events = inBlock.filter((event) => event.index < index);
  return { owner: addressIn(events.find(isFirstOwner)?.topics[2]), entries: events.flatMap(changesIn) };
}

function isFirstOwner({ topics }: ChainEvent): boolean {
  return topics[0] === OWNER_CHANGED && topics[1] === ZERO_HASH;
}

function changesIn({
  topics: [kind = ZERO_HASH, policy = ZERO_HASH, value, epoch],
  data,
  block,
}: ChainEvent): PastChange[] {
  const plain = BY_EVENT.get(kind);
  if (plain !== undefined) return data.length === 66 ? [{ ...plain, value: data, epoch: 0n, block }] : [];
  const list = kind === EPOCH_CHANGED ? BY_POLICY.get(policy) : undefined;
  if (list === undefined || value === undefined || epoch === undefined) return [];
  return [{ list, value, adds: data !== ZERO_HASH, epoch: BigInt(epoch), block }];
}
