// The epochs that are about to become current. Their lists begin empty.
import type { Hex } from '../../kms/policy/chain/abi.ts';
import { inParallel } from './in-parallel.ts';
import {
  ADVANCE_APP,
  argumentsOf,
  entryChangeIn,
  isNameMarker,
  LISTS,
  reaches,
  REGISTER_ROOT,
  WITHDRAW_ROOT,
} from './known-calls.ts';
import type { ChainOptions } from './options.ts';
import type { Plan } from './plan.ts';
import { asOption, entriesOf, type Entry, isListed, isSameEntry, type Rows } from './rows.ts';

export interface ComingRow {
  readonly row: bigint;
  /** The waiting operation that creates the row; null if it can be written now. */
  readonly createdBy: Hex | null;
}

/** Pending roots that are not being withdrawn, a root whose registration waits, or an app epoch whose advance waits. */
export async function comingRows(plan: Plan, rows: Rows): Promise<readonly ComingRow[]> {
  const { kind, contract, hasEpochs, current, last, rootCount } = rows;
  if (!hasEpochs) return [];
  const waiting = await plan.waitingCalls(contract);
  const isWaiting = (signature: string, epoch: bigint): boolean =>
    waiting.some(({ data }) => argumentsOf(signature, data)?.[0] === epoch);
  if (kind === 'app') return isWaiting(ADVANCE_APP, current) ? [{ row: current + 1n, createdBy: null }] : [];
  const coming: ComingRow[] = [];
  for (let row = current + 1n; row <= last; row++) {
    if (isWaiting(WITHDRAW_ROOT, row)) return coming;
    coming.push({ row, createdBy: null });
  }
  const registration = waiting.find(({ data }) => argumentsOf(REGISTER_ROOT, data) !== null);
  if (registration !== undefined && rootCount > 0n)
    coming.push({ row: rootCount, createdBy: registration.operation.id });
  return coming;
}

/** The waiting operation that would add the entry to this row, if there is one. */
export async function waitingAddition(plan: Plan, contract: Hex, entry: Entry, row: bigint): Promise<Hex | undefined> {
  return (await plan.waitingCalls(contract)).find(({ data }) => {
    const change = entryChangeIn(data);
    return change !== null && change.adds && isSameEntry(entry, change) && reaches(change, row);
  })?.operation.id;
}

/** The command that lists an entry in one row. */
function registrationOf({ kind, contract }: Rows, entry: Entry, row: bigint): string {
  return `\`dstack chain register${kind === 'app' ? ` --app-id ${contract}` : ''} --${kind}-epoch ${row} ${asOption(entry)}\``;
}

/** Names each entry that the activation of the next epoch would take away or let in, other than those of the command. */
export async function warnOfLapses(plan: Plan, rows: Rows, options: ChainOptions): Promise<void> {
  const { kind, contract, current } = rows;
  const next = current + 1n;
  const { changes } = await plan.historyOf(contract);
  const waiting = (await plan.waitingCalls(contract)).flatMap(({ data }) => entryChangeIn(data) ?? []);
  const named = entriesOf(rows, options).map(asOption);
  const others = [
    ...new Map<string, Entry>([...changes, ...waiting].map((entry) => [asOption(entry), entry])).values(),
  ].filter((entry) => entry.list.kind === kind && !isNameMarker(entry.value) && !named.includes(asOption(entry)));
  const found = await inParallel(others, async (entry) => {
    const has = async (row: bigint): Promise<boolean> =>
      (await plan.view.head.probe(contract, isListed(entry, row))) === true;
    const [isInCurrent, isInNext] = await Promise.all([has(current), has(next)]);
    return { entry, isInCurrent, isInNext };
  });
  for (const { entry, isInCurrent, isInNext } of found) {
    const { list, value } = entry;
    const waits = async (row: bigint): Promise<boolean> =>
      (await waitingAddition(plan, contract, entry, row)) !== undefined;
    const isRevoked = waiting.some((one) => !one.adds && isSameEntry(entry, one) && reaches(one, current));
    const warn = (text: string): void => plan.note('warning', list.name, `${value} ${text}`);
    if (isInNext) {
      if (options.activate === true && mayHoldKeys(entry))
        warn(`is in ${kind} epoch ${next} too, and gets its keys; revoke it first if it has had leaked keys`);
    } else if (isRevoked || !(isInCurrent || (await waits(current)))) continue;
    else if (await waits(next)) warn(`is still waiting for ${kind} epoch ${next}; execute that before the activation`);
    else warn(lapseOf(rows, entry, next));
  }
}

/** Words the warning about an entry that a coming row lacks. The text follows the entry's value. */
export function lapseOf(rows: Rows, entry: Entry, row: bigint): string {
  const unless = mayHoldKeys(entry) ? 'Unless it has had keys that leaked, keep it' : 'Keep it';
  return `lapses when ${rows.kind} epoch ${row} is activated. ${unless} with ${registrationOf(rows, entry, row)}`;
}

/** A thief who has the keys of a KMS or of a version can pose as it. Images and devices identify nobody. */
export function mayHoldKeys({ list }: Entry): boolean {
  return list.option === 'mrAggregated' || list.option === 'composeHash';
}

/**
 * Compares the entries for the next root epoch with what is in use.
 * @param servedImages null where they are not known
 */
export async function compareNextRow(
  plan: Plan,
  { contract, current }: Rows,
  { osImage = [], mrAggregated = [] }: ChainOptions,
  servedImages: readonly Hex[] | null,
): Promise<void> {
  const [images, measurements] = LISTS;
  const has = async (list: Entry['list'], row: bigint, value: Hex): Promise<boolean> =>
    (await plan.view.head.probe(contract, isListed({ list, value }, row))) === true;
  const next = current + 1n;
  const loss = `applications on it get no keys of root epoch ${next}`;
  if (servedImages === null)
    plan.note('warning', images.name, `no audit log was read: name each image in use with --os-image, or ${loss}`);
  for (const image of servedImages ?? [])
    if (!osImage.includes(image) && (await has(images, current, image)) && !(await has(images, next, image)))
      plan.note('warning', images.name, `${image} is in use, and ${loss} unless you name it with --os-image too`);
  for (const value of mrAggregated)
    if (!(await has(measurements, current, value)))
      plan.note(
        'warning',
        measurements.name,
        `${value} is not in root epoch ${current}, so no KMS that serves now has it`,
      );
}
