// Reads the events of DstackKms and DstackApp (notes/kms.md section 17.3, notes/epochs.md section 9.5). The
// contracts cannot enumerate their lists or their applications.
import { type Hex, keccak, ZERO_HASH } from '../../kms/policy/chain/abi.ts';
import type { Block } from '../../kms/policy/chain/block.ts';
import type { EventReader } from './event-reader.ts';
import { addressIn, type ChainEvent } from './events.ts';
import { type List, LISTS } from './known-calls.ts';

export const APP_DEPLOYED = keccak('AppDeployedViaFactory(address,address)');
const APP_REGISTERED = keccak('AppRegistered(address)');
const OWNER_CHANGED = keccak('OwnershipTransferred(address,address)');
const EPOCH_CHANGED = keccak('EpochPolicyChanged(bytes32,bytes32,uint256,bool)');
const ROOT_REGISTERED = keccak('RootEpochRegistered(uint256,bytes32,bytes,bytes,string)');
const BY_POLICY = new Map(LISTS.map((list) => [keccak(list.policy), list]));
/** The events of epoch 0, and of contracts without epochs. */
const BY_EVENT = new Map(
  LISTS.flatMap((list) =>
    ['Added', 'Removed'].map((verb) => [keccak(`${list.setter}${verb}(bytes32)`), { list, adds: verb === 'Added' }]),
  ),
);
const KINDS = [OWNER_CHANGED, APP_DEPLOYED, APP_REGISTERED, EPOCH_CHANGED, ROOT_REGISTERED, ...BY_EVENT.keys()];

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
  /** The epochs for which a root was ever registered. */
  readonly rootEpochs: readonly bigint[];
  /** Says why there may be other events; null if there are none. */
  readonly gap: string | null;
}

export async function readHistory(head: Block, reader: EventReader, address: Hex): Promise<ContractHistory> {
  const hasCreation = (page: readonly ChainEvent[]): boolean => page.some(isFirstOwner);
  const { events, gap } = await reader.search({ address, kinds: KINDS, head: head.header.number, hasCreation });
  const deployments = events
    .filter(({ topics }) => topics[0] === APP_DEPLOYED)
    .map((event) => ({ appId: addressIn(event.topics[1]), deployer: addressIn(event.topics[2]), event }));
  const registered = events.filter(({ topics }) => topics[0] === APP_REGISTERED).map(({ data }) => addressIn(data));
  const applications = [...new Set([...registered, ...deployments.map(({ appId }) => appId)])];
  const rootEpochs = events.flatMap(({ topics: [kind, epoch = ZERO_HASH] }) =>
    kind === ROOT_REGISTERED ? [BigInt(epoch)] : [],
  );
  return { changes: events.flatMap(changesIn), deployments, applications, rootEpochs, gap };
}

/** The last removal of each entry that was allowed once, and that no epoch lists any more. */
export function removedEntries({ changes }: ContractHistory): PastChange[] {
  return [...Map.groupBy(changes, ({ list, value }) => `${list.option} ${value}`).values()].flatMap((own) => {
    const isListed = new Map(own.map(({ epoch, adds }) => [epoch, adds])).values().some(Boolean);
    return isListed || !own.some(({ adds }) => adds) ? [] : own.slice(-1);
  });
}

/** The owner and the entries with which the factory made an application. @throws PolicyError */
export async function readCreation(
  reader: EventReader,
  { appId, event: { block, index } }: Deployment,
): Promise<{ readonly owner: Hex; readonly entries: readonly PastChange[] }> {
  const inBlock = await reader.inBlock({ address: appId, kinds: KINDS }, block);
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
