// The functions that change a policy (notes/kms.md section 17, notes/epochs.md section 9.5), read from call data.
import * as AbiParameters from 'ox/AbiParameters';
import { type AbiValue, contractFunction, type Hex, keccak } from '../../kms/policy/chain/abi.ts';

/** A call as the chain sees it. Addresses and data are in lower case. */
export interface RawCall {
  readonly to: Hex;
  /** Wei. */
  readonly value: bigint;
  readonly data: Hex;
}

/** The allowlists, with the stems of their functions and their names in events. */
export const LISTS = [
  {
    kind: 'root',
    option: 'osImage',
    name: 'OS image',
    getter: 'allowedOsImages',
    setter: 'OsImageHash',
    policy: 'os-image',
  },
  {
    kind: 'root',
    option: 'mrAggregated',
    name: 'KMS measurement',
    getter: 'kmsAllowedAggregatedMrs',
    setter: 'KmsAggregatedMr',
    policy: 'kms-aggregated-mr',
  },
  {
    kind: 'root',
    option: 'kmsDevice',
    name: 'KMS device',
    getter: 'kmsAllowedDeviceIds',
    setter: 'KmsDevice',
    policy: 'kms-device',
  },
  {
    kind: 'app',
    option: 'composeHash',
    name: 'compose hash',
    getter: 'allowedComposeHashes',
    setter: 'ComposeHash',
    policy: 'compose-hash',
  },
  { kind: 'app', option: 'device', name: 'device', getter: 'allowedDeviceIds', setter: 'Device', policy: 'device' },
] as const;

export type List = (typeof LISTS)[number];

export interface EntryChange {
  readonly list: List;
  readonly value: Hex;
  readonly adds: boolean;
  /** null in a contract without epochs. */
  readonly epochs: { readonly first: bigint; readonly last: bigint } | null;
}

export const ONE_EPOCH = 'AtEpoch(uint256,bytes32)';
export const EPOCH_RANGE = 'AtEpochs(uint256,uint256,bytes32)';
export const REGISTER_ROOT = 'registerRootEpoch(bytes,bytes,string)';
export const ACTIVATE_ROOT = 'activateRootEpoch(uint256,bytes32)';
export const WITHDRAW_ROOT = 'popRootEpoch(uint256,bytes32)';
export const ADVANCE_APP = 'advanceAppEpoch(uint256)';
export const ANY_DEVICE = 'setAllowAnyDevice(bool)';
export const ALLOW_ANY_DEVICE = contractFunction(ANY_DEVICE)(true).data;
export const UPGRADE = 'upgradeToAndCall(address,bytes)';

const ENTRY_FUNCTIONS = new Map(
  LISTS.flatMap((list) =>
    ['add', 'remove'].flatMap((verb) =>
      ['(bytes32)', ONE_EPOCH, EPOCH_RANGE].map((form) => {
        const signature = `${verb}${list.setter}${form}`;
        return [selectorOf(signature), { list, adds: verb === 'add', signature }] as const;
      }),
    ),
  ),
);

export function selectorOf(signature: string): string {
  return keccak(signature).slice(0, 10);
}

/** null unless the data are a call of this function in its usual encoding, with nothing after it. */
export function argumentsOf(signature: string, data: Hex): readonly AbiValue[] | null {
  if (!data.startsWith(selectorOf(signature))) return null;
  return decodeExactly(signature.slice(signature.indexOf('(') + 1, -1), `0x${data.slice(10)}`);
}

/** null unless the values encode to the same data again. */
export function decodeExactly(types: string, data: Hex): readonly AbiValue[] | null {
  if (types === '') return data === '0x' ? [] : null;
  const parameters: AbiParameters.AbiParameters = AbiParameters.from(types);
  if (endOfValues(parameters, Buffer.from(data.slice(2), 'hex'), 0) > data.length / 2 - 1) return null;
  try {
    const values = AbiParameters.decode(parameters, data, { checksumAddress: false });
    return AbiParameters.encode(parameters, values) === data ? (values as readonly AbiValue[]) : null;
  } catch {
    return null;
  }
}

/**
 * Follows the usual encoding, in which each value begins where the one before it ends. Offsets that overlap would let a
 * small input decode to a huge value. Every tuple of the known functions has a dynamic member.
 * @returns the offset after the values; Infinity for any other encoding
 */
function endOfValues(parameters: readonly AbiParameters.Parameter[], bytes: Buffer, start: number): number {
  const numberAt = (at: number): number =>
    at + 32 > bytes.length ? Infinity : Number(`0x${bytes.toString('hex', at, at + 32)}`);
  let end = start + 32 * parameters.length;
  for (const [index, parameter] of parameters.entries()) {
    const { type } = parameter;
    if (!/^(bytes|string|tuple)$|\[]$/.test(type)) continue;
    const length = numberAt(end);
    if (numberAt(start + 32 * index) !== end - start || length > bytes.length) return Infinity;
    if ('components' in parameter) end = endOfValues(parameter.components, bytes, end);
    else if (type.endsWith('[]'))
      end = endOfValues(
        Array.from({ length }, () => ({ type: type.slice(0, -2) })),
        bytes,
        end + 32,
      );
    else end += 32 + 32 * Math.ceil(length / 32);
  }
  return end;
}

export function entryChangeIn(data: Hex): EntryChange | null {
  const known = ENTRY_FUNCTIONS.get(data.slice(0, 10));
  const args = known === undefined ? null : argumentsOf(known.signature, data);
  if (known === undefined || args === null) return null;
  const [first, last = first] = args.slice(0, -1) as bigint[];
  const epochs = first === undefined || last === undefined ? null : { first, last };
  return { list: known.list, adds: known.adds, value: args.at(-1) as Hex, epochs };
}

/** A contract without epochs has only epoch 0. */
export function reaches({ epochs }: EntryChange, epoch: bigint): boolean {
  return epochs === null ? epoch === 0n : epochs.first <= epoch && epoch <= epochs.last;
}

/** "dstack-app-name:" in ASCII. Nobody can find a compose file or an image whose hash begins with it. */
const NAME_PREFIX = '0x64737461636b2d6170702d6e616d653a';

/** The first compose hash of an application that is created by name. */
export function nameMarker(name: string): Hex {
  return `${NAME_PREFIX}${keccak(name.normalize()).slice(2, 34)}`;
}

export function isNameMarker(hash: Hex): boolean {
  return hash.startsWith(NAME_PREFIX);
}
