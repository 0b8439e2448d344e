import { CommandError } from '../../lib/errors/command-error.js';
import { type Call, contractFunction, type Hex, keccak } from '../../kms/policy/chain/abi.js';
import type { View } from '../../kms/policy/chain/chain.js';
import { APP } from '../../kms/policy/chain/functions.js';
import { currentRoot, verifyContract } from '../../kms/policy/chain/kms-contract.js';
import type { ChainOptions } from './options.js';
import { ownRules, type Plan } from './plan.js';

/** The allowlists, with the stems of their functions (notes/epochs.md section 9.5). */
const LISTS = [
  { kind: 'root', option: 'osImage', name: 'OS image', getter: 'allowedOsImages', setter: 'OsImageHash' },
  {
    kind: 'root',
    option: 'mrAggregated',
    name: 'KMS measurement',
    getter: 'kmsAllowedAggregatedMrs',
    setter: 'KmsAggregatedMr',
  },
  { kind: 'root', option: 'kmsDevice', name: 'KMS device', getter: 'kmsAllowedDeviceIds', setter: 'KmsDevice' },
  { kind: 'app', option: 'composeHash', name: 'compose hash', getter: 'allowedComposeHashes', setter: 'ComposeHash' },
  { kind: 'app', option: 'device', name: 'device', getter: 'allowedDeviceIds', setter: 'Device' },
] as const;

const RANGE = 'AtEpochs(uint256,uint256,bytes32)';
const MAX_ROWS = 1024n;
/** Earlier epochs in which a new entry is looked for. */
const EARLIER_ROWS = 16n;
/** The consequence, for each kind of entry, of not being listed in earlier epochs. */
const WITHOUT_EARLIER: Readonly<Record<string, string>> = {
  osImage: 'it serves no application that pins those roots or asks for their keys',
  composeHash: 'it gets none of their keys, and opens no file that was sealed then',
  device: 'it gets none of their keys',
};

/** Selectors of the functions that remove an entry. */
export const REMOVALS: ReadonlySet<string> = new Set(
  LISTS.flatMap(({ setter }) =>
    ['(bytes32)', 'AtEpoch(uint256,bytes32)', RANGE].map((form) => keccak(`remove${setter}${form}`).slice(0, 10)),
  ),
);

/** A contract with lists: DstackKms has a row for each root epoch, DstackApp for each app epoch. */
export interface Rows {
  readonly kind: 'root' | 'app';
  readonly contract: Hex;
  readonly hasEpochs: boolean;
  readonly current: bigint;
  /** The last row that can be written. */
  readonly last: bigint;
}

export async function kmsRows({ view }: Plan): Promise<Rows> {
  const { hasEpochs } = await verifyContract(view, view.head);
  const { rootEpoch = 0, latestRootEpoch = 0 } = (await currentRoot(view, view.head)) ?? {};
  return {
    kind: 'root',
    contract: view.config.kmsContract,
    hasEpochs,
    current: BigInt(rootEpoch),
    last: BigInt(latestRootEpoch),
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
  };
}

/** @param isNewRow an earlier step of the plan creates the row */
export async function addEntries(plan: Plan, rows: Rows, options: ChainOptions, isNewRow = false): Promise<void> {
  const { kind, contract, hasEpochs, last } = rows;
  const row = BigInt(options[`${kind}Epoch`] ?? rows.current);
  if (row > last && !isNewRow)
    throw new CommandError('REFUSED', `--${kind}-epoch ${row}: ${contract} takes entries up to epoch ${last}`);
  for (const { option, name, getter, setter, value } of entries(rows, options)) {
    const loss = WITHOUT_EARLIER[option];
    const { listed, unlisted } = await earlierRows(plan, contract, loss === undefined ? 0n : row, getter, value);
    if (option === 'composeHash' && options.appEpoch !== undefined && listed.length > 0)
      plan.note(
        'warning',
        name,
        `${value} is in app epoch ${listed.join(', ')} too. After a leak that is unsafe if this version ever had those keys, since the thief can pose as it: register a new version`,
      );
    if (unlisted.length > 0)
      plan.note(
        'warning',
        name,
        `${value} is not in ${kind} epoch ${unlisted.join(', ')}, so ${loss}; if it should, register it with that --${kind}-epoch too`,
      );
    const entry = hasEpochs ? `${value} in ${kind} epoch ${row}` : value;
    if (row > last) plan.note('missing', name, entry);
    else if (!(await plan.lacks(contract, isListed(getter, row, value), name, entry))) continue;
    if (!hasEpochs) plan.add('owner', contract, `add${setter}(bytes32)`, value);
    else if (kind === 'app') plan.add('owner', contract, `add${setter}AtEpoch(uint256,bytes32)`, row, value);
    else plan.add('owner', contract, `add${setter}${RANGE}`, row, row, value);
  }
}

async function earlierRows(
  plan: Plan,
  contract: Hex,
  row: bigint,
  getter: string,
  value: Hex,
): Promise<Record<'listed' | 'unlisted', bigint[]>> {
  const rows = { listed: new Array<bigint>(), unlisted: new Array<bigint>() };
  for (let earlier = row > EARLIER_ROWS ? row - EARLIER_ROWS : 0n; earlier < row; earlier++) {
    const isThere = await plan.view.head.probe(contract, isListed(getter, earlier, value));
    if (isThere !== null) rows[isThere ? 'listed' : 'unlisted'].push(earlier);
  }
  return rows;
}

/**
 * Warns of what is allowed now, and would not be in the next root epoch, whose lists begin empty.
 * @param servedImages null where they are not known
 */
export async function compareNextRow(
  plan: Plan,
  { contract, current }: Rows,
  { osImage = [], mrAggregated = [] }: ChainOptions,
  servedImages: readonly Hex[] | null,
): Promise<void> {
  const [images, measurements] = LISTS;
  const has = async (getter: string, row: bigint, value: Hex): Promise<boolean> =>
    (await plan.view.head.probe(contract, isListed(getter, row, value))) === true;
  const next = current + 1n;
  const loss = `applications on it get no keys of root epoch ${next}`;
  if (servedImages === null)
    plan.note('warning', images.name, `no audit log was read: name each image in use with --os-image, or ${loss}`);
  for (const image of servedImages ?? [])
    if (
      !osImage.includes(image) &&
      (await has(images.getter, current, image)) &&
      !(await has(images.getter, next, image))
    )
      plan.note('warning', images.name, `${image} is in use, and ${loss} unless you name it with --os-image too`);
  for (const value of mrAggregated)
    if (!(await has(measurements.getter, current, value)))
      plan.note(
        'warning',
        measurements.name,
        `${value} is not in root epoch ${current}, so no KMS that serves now has it`,
      );
}

/**
 * Clears every row: callers may ask for earlier epochs, and a prepared one becomes current later.
 * @param last to clear only the retired rows up to this one
 */
export async function removeEntries(plan: Plan, rows: Rows, options: ChainOptions, last = rows.last): Promise<void> {
  const { kind, contract, hasEpochs } = rows;
  if (last > MAX_ROWS) throw new CommandError('REFUSED', `${contract} has more than ${MAX_ROWS} epochs`);
  for (const { name, getter, setter, value } of entries(rows, options)) {
    const found: (boolean | null)[] = [];
    for (let row = 0n; row <= last; row++)
      found.push(await plan.view.head.probe(contract, isListed(getter, row, value)));
    const epochs = found.flatMap((isThere, row) => (isThere === true ? [row] : []));
    if (found.includes(null)) plan.note('failed', name, ownRules(contract));
    else if (epochs.length === 0)
      plan.note('ok', name, `${value} is not listed in any epoch${last < rows.last ? ` up to ${last}` : ''}`);
    else {
      plan.note('listed', name, `${value} in ${kind} epoch ${epochs.join(', ')}`);
      if (hasEpochs) plan.add('owner', contract, `remove${setter}${RANGE}`, 0n, last, value);
      else plan.add('owner', contract, `remove${setter}(bytes32)`, value);
    }
  }
}

/** Returns those of the entries that a root epoch lists, each as an option of `dstack chain`. */
export async function listedIn({ head, config }: View, epoch: number, options: ChainOptions): Promise<string[]> {
  const listed: string[] = [];
  for (const { option, getter, value } of entries({ kind: 'root' }, options))
    if ((await head.probe(config.kmsContract, isListed(getter, BigInt(epoch), value))) === true)
      listed.push(`--${option.replace(/[A-Z]/, '-$&').toLowerCase()} ${value}`);
  return listed;
}

function entries({ kind }: Pick<Rows, 'kind'>, options: ChainOptions) {
  return LISTS.filter((list) => list.kind === kind).flatMap((list) =>
    (options[list.option] ?? []).map((value) => ({ ...list, value })),
  );
}

/** Both generations have the getters of row 0. */
function isListed(getter: string, row: bigint, value: Hex): Call<boolean> {
  return row === 0n
    ? contractFunction<[Hex], boolean>(`${getter}(bytes32)`, 'bool')(value)
    : contractFunction<[bigint, Hex], boolean>(`${getter}AtEpoch(uint256,bytes32)`, 'bool')(row, value);
}
