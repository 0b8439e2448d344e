import { CommandError } from '../../lib/errors/command-error.ts';
import { contractFunction, type Hex } from '../../kms/policy/chain/abi.ts';
import { inParallel } from './in-parallel.ts';
import { entryChangeIn, EPOCH_RANGE, ONE_EPOCH } from './known-calls.ts';
import { type ComingRow, comingRows, lapseOf, mayHoldKeys, waitingAddition } from './next-epoch.ts';
import type { ChainOptions } from './options.ts';
import type { Finding, Plan, Step } from './plan.ts';
import { entriesOf, type Entry, isListed, isSameEntry, type Rows, rowsBetween } from './rows.ts';

/** Earlier epochs in which a new entry is looked for. */
const EARLIER_ROWS = 16n;
/** The consequence, for each kind of entry, of not being listed in earlier epochs. */
const WITHOUT_EARLIER: Readonly<Record<string, string>> = {
  osImage: 'it serves no application that pins those roots or asks for their keys',
  composeHash: 'it gets none of their keys, and opens no file that was sealed then',
  device: 'it gets none of their keys',
};

/**
 * Without an epoch in the options, a new entry goes into the current row and into those that are coming. No KMS and no
 * version that was listed before goes into a coming row, unless the options name that row: it may have had leaked keys.
 * @param isNewRow an earlier step of the plan creates the row
 */
export async function addEntries(plan: Plan, rows: Rows, options: ChainOptions, isNewRow = false): Promise<void> {
  const { kind, contract, hasEpochs, current, last } = rows;
  const isChosen = options[`${kind}Epoch`] !== undefined;
  const row = BigInt(options[`${kind}Epoch`] ?? current);
  const coming = await comingRows(plan, rows);
  const createdBy = isNewRow ? null : (coming.find((one) => one.row === row)?.createdBy ?? null);
  if (row > last && !isNewRow && createdBy === null)
    throw new CommandError('REFUSED', `--${kind}-epoch ${row}: ${contract} takes entries up to epoch ${last}`);
  for (const entry of entriesOf(rows, options)) {
    const { list, value } = entry;
    // A command that named no epoch may have been run before under an earlier one.
    const epochs = isChosen ? { first: row, last: row } : { first: 0n, last: coming.at(-1)?.row ?? row };
    plan.asked.entries.push({ ...entry, to: contract, adds: true, epochs: hasEpochs ? epochs : null });
    const wasEarlier = await compareEarlierRows(plan, rows, entry, row, isChosen);
    await warnOfRevocation(plan, contract, entry);
    const words = hasEpochs ? `${value} in ${kind} epoch ${row}` : value;
    if (row > last) plan.note('missing', list.name, words);
    const isMissing = row > last || (await plan.lacks(contract, isListed(entry, row), list.name, words));
    const isGuarded = isMissing && !isChosen && mayHoldKeys(entry) && (current > 0n || coming.length > 0);
    const past = isGuarded ? await pastOf(plan, rows, entry, wasEarlier) : 'none';
    if (past === 'earlier rows' && current > 0n) warnOfEarlierRows(plan, rows, entry);
    if (isMissing) plan.steps.push(stepFor(rows, entry, { row, createdBy }));
    if (row === current)
      for (const one of coming) await addToComingRow(plan, rows, entry, one, isMissing && !isChosen && past === 'none');
  }
}

/** Where an entry that the current row lacks has been listed before. */
type Past = 'none' | 'unknown' | 'current row' | 'earlier rows';

async function pastOf(plan: Plan, { contract, current }: Rows, entry: Entry, wasEarlier: boolean): Promise<Past> {
  const { changes, gap } = await plan.historyOf(contract);
  const own = changes.filter((change) => isSameEntry(entry, change));
  if (own.some(({ adds, epoch }) => adds && epoch === current)) return 'current row';
  if (wasEarlier || own.length > 0) return 'earlier rows';
  return gap === null ? 'none' : 'unknown';
}

/** A return to an earlier version has the same words as an old job after a leak, so only the signers can tell them apart. */
function warnOfEarlierRows(plan: Plan, { kind }: Rows, { list, value }: Entry): void {
  const risk = 'If those keys have LEAKED, send nothing: the thief can pose as it, and would get the new keys';
  plan.note('warning', list.name, `${value} was allowed in an earlier ${kind} epoch. ${risk}`);
}

async function addToComingRow(
  plan: Plan,
  rows: Rows,
  entry: Entry,
  target: ComingRow,
  mayBeNew: boolean,
): Promise<void> {
  const { list, value } = entry;
  const words = `${value} in the pending ${rows.kind} epoch ${target.row}`;
  if ((await plan.view.head.probe(rows.contract, isListed(entry, target.row))) === true)
    return plan.note('ok', list.name, words);
  const operation = await waitingAddition(plan, rows.contract, entry, target.row);
  const ifTaken = finding('warning', list.name, `${words} too, so that it survives the activation`);
  const ifLeft = finding(
    'warning',
    list.name,
    operation === undefined
      ? `${value} ${lapseOf(rows, entry, target.row)}`
      : `${words} depends on operation ${operation}`,
  );
  plan.steps.push({ ...stepFor(rows, entry, target), unasked: { mayBeNew, ifTaken, ifLeft } });
}

function stepFor({ kind, contract, hasEpochs }: Rows, { list, value }: Entry, { row, createdBy }: ComingRow): Step {
  const add = `add${list.setter}`;
  const inEpoch =
    kind === 'app'
      ? contractFunction(add + ONE_EPOCH)(row, value)
      : contractFunction(add + EPOCH_RANGE)(row, row, value);
  const call = hasEpochs ? inEpoch : contractFunction(`${add}(bytes32)`)(value);
  return { by: 'owner', to: contract, call, epochs: [row], ...(createdBy === null ? {} : { apartAfter: createdBy }) };
}

/** @returns true if an earlier row lists the entry */
async function compareEarlierRows(
  plan: Plan,
  rows: Rows,
  entry: Entry,
  row: bigint,
  isChosen: boolean,
): Promise<boolean> {
  const { kind, contract } = rows;
  const {
    list: { option, name },
    value,
  } = entry;
  const loss = WITHOUT_EARLIER[option];
  const earlier = rowsBetween(row > EARLIER_ROWS ? row - EARLIER_ROWS : 0n, row - 1n);
  const found = await inParallel(earlier, (one) => plan.view.head.probe(contract, isListed(entry, one)));
  const listed = earlier.filter((_, index) => found[index] === true);
  const unlisted = earlier.filter((_, index) => found[index] === false);
  if (option === 'composeHash' && isChosen && listed.length > 0)
    plan.note(
      'warning',
      name,
      `${value} is in app epoch ${listed.join(', ')} too. After a leak that is unsafe if this version ever had those keys, since the thief can pose as it: register a new version`,
    );
  if (loss !== undefined && unlisted.length > 0)
    plan.note(
      'warning',
      name,
      `${value} is not in ${kind} epoch ${unlisted.join(', ')}, so ${loss}; if it should, register it with that --${kind}-epoch too`,
    );
  return listed.length > 0;
}

async function warnOfRevocation(plan: Plan, contract: Hex, entry: Entry): Promise<void> {
  const revocation = (await plan.waitingCalls(contract)).find(({ data }) => {
    const change = entryChangeIn(data);
    return change?.adds === false && isSameEntry(entry, change);
  });
  if (revocation !== undefined)
    plan.note(
      'warning',
      entry.list.name,
      `${entry.value} is being REVOKED by the waiting operation ${revocation.operation.id}`,
    );
}

function finding(status: Finding['status'], subject: string, says: string): Finding {
  return { status, subject, says };
}
