import { type Call, contractFunction, type Hex } from '../../kms/policy/chain/abi.ts';
import type { View } from '../../kms/policy/chain/block.ts';
import { APP } from '../../kms/policy/chain/functions.ts';
import { currentRoot, verifyContract } from '../../kms/policy/chain/kms-contract.ts';
import { type List, LISTS } from './known-calls.ts';
import type { ChainOptions } from './options.ts';
import type { Plan } from './plan.ts';

/** A contract with lists: DstackKms has a row for each root epoch, DstackApp for each app epoch. */
export interface Rows {
  readonly kind: 'root' | 'app';
  readonly contract: Hex;
  readonly hasEpochs: boolean;
  readonly current: bigint;
  /** The last row that can be written. */
  readonly last: bigint;
  /** Registered roots; 0 for an application. */
  readonly rootCount: bigint;
}

export interface Entry {
  readonly list: List;
  readonly value: Hex;
}

export async function kmsRows({ view }: Plan): Promise<Rows> {
  const { hasEpochs, rootCount } = await verifyContract(view, view.head);
  const { rootEpoch = 0, latestRootEpoch = 0 } = (await currentRoot(view, view.head)) ?? {};
  return {
    kind: 'root',
    contract: view.config.kmsContract,
    hasEpochs,
    current: BigInt(rootEpoch),
    last: BigInt(latestRootEpoch),
    rootCount: BigInt(rootCount),
  };
}

/** An application is upgraded by itself, so its generation may differ from that of DstackKms. */
export async function appRows({ view }: Plan, contract: Hex): Promise<Rows> {
  const epoch = await view.head.probe(contract, APP.currentAppEpoch);
  return {
    kind: 'app',
    contract,
    hasEpochs: epoch !== null,
    current: epoch ?? 0n,
    last: epoch === null ? 0n : epoch + 1n,
    rootCount: 0n,
  };
}

/** Returns those of the entries that a root epoch lists. */
export async function listedIn({ head, config }: View, epoch: number, options: ChainOptions): Promise<Entry[]> {
  const listed: Entry[] = [];
  for (const entry of entriesOf({ kind: 'root' }, options))
    if ((await head.probe(config.kmsContract, isListed(entry, BigInt(epoch)))) === true) listed.push(entry);
  return listed;
}

/** Both ends are included. */
export function rowsBetween(first: bigint, last: bigint): readonly bigint[] {
  return Array.from({ length: Number(last - first) + 1 }, (_, index) => first + BigInt(index));
}

export function entriesOf({ kind }: Pick<Rows, 'kind'>, options: ChainOptions): readonly Entry[] {
  return LISTS.filter((list) => list.kind === kind).flatMap((list) =>
    (options[list.option] ?? []).map((value) => ({ list, value })),
  );
}

export function isSameEntry(a: Entry, b: Entry | null): boolean {
  return a.list === b?.list && a.value === b.value;
}

export function optionOf({ option }: List): string {
  return `--${option.replace(/[A-Z]/, '-$&').toLowerCase()}`;
}

export function asOption({ list, value }: Entry): string {
  return `${optionOf(list)} ${value}`;
}

/** Both generations have the getters of row 0. */
export function isListed({ list: { getter }, value }: Entry, row: bigint): Call<boolean> {
  return row === 0n
    ? contractFunction<[Hex], boolean>(`${getter}(bytes32)`, 'bool')(value)
    : contractFunction<[bigint, Hex], boolean>(`${getter}AtEpoch(uint256,bytes32)`, 'bool')(row, value);
}
