import { CommandError } from '../../lib/errors/command-error.ts';
import { contractFunction, type Hex, ZERO_HASH } from '../../kms/policy/chain/abi.ts';
import { listAllowed } from './allowed-entries.ts';
import { inParallel } from './in-parallel.ts';
import { ALLOW_ANY_DEVICE, entryChangeIn, EPOCH_RANGE } from './known-calls.ts';
import type { ChainOptions } from './options.ts';
import { ownRules, type Plan } from './plan.ts';
import { entriesOf, type Entry, isListed, isSameEntry, type Rows, rowsBetween } from './rows.ts';

const MAX_ROWS = 1024n;

/**
 * Clears every row: callers may ask for earlier epochs, and a prepared one becomes current later.
 * @param last to clear only the retired rows up to this one
 */
export async function removeEntries(plan: Plan, rows: Rows, options: ChainOptions, last = rows.last): Promise<void> {
  const { kind, contract: to, hasEpochs, current } = rows;
  if (last > MAX_ROWS) throw new CommandError('REFUSED', `${to} has more than ${MAX_ROWS} epochs`);
  const entries = entriesOf(rows, options);
  const cells = entries.flatMap((entry) => rowsBetween(0n, last).map((row) => isListed(entry, row)));
  const answers = await inParallel(cells, (cell) => plan.view.head.probe(to, cell));
  let hasStranger = false;
  for (const entry of entries) {
    const {
      list: { name, setter },
      value,
    } = entry;
    plan.asked.entries.push({ ...entry, to, adds: false, epochs: hasEpochs ? { first: 0n, last } : null });
    const found = answers.splice(0, Number(last) + 1);
    const epochs = found.flatMap((isThere, row) => (isThere === true ? [BigInt(row)] : []));
    if (found.includes(null)) plan.note('failed', name, ownRules(to));
    else if (epochs.length === 0 && (await isAboutToBeListed(plan, to, entry, last < rows.last ? last : null)))
      plan.note('warning', name, `${value} is not listed yet, but will be unless the cancellation is sent`);
    else if (epochs.length === 0 && !(await wasEverAllowed(plan, to, entry, options))) {
      const isSure = (await plan.gaps()).length === 0 && plan.newer.length === 0;
      const fact = isSure ? `was never listed in ${to}, so nothing is revoked` : `was not found in ${to}`;
      plan.note('failed', name, `${value} ${fact}; compare it, and the contract, with what is allowed`);
      hasStranger = true;
    } else if (epochs.length === 0)
      await plan.noteAbsence(
        to,
        name,
        `${value} is not listed in any epoch${last < rows.last ? ` up to ${last}` : ''}`,
      );
    else {
      plan.note('listed', name, `${value} in ${kind} epoch ${epochs.join(', ')}`);
      const remove = (first: bigint, end: bigint, apart = {}): void => {
        const call = hasEpochs
          ? contractFunction(`remove${setter}${EPOCH_RANGE}`)(first, end, value)
          : contractFunction(`remove${setter}(bytes32)`)(value);
        const needed = epochs.filter((epoch) => first <= epoch && epoch <= end);
        if (needed.length > 0) plan.steps.push({ by: 'owner', to, call, epochs: needed, ...apart });
      };
      // A pending root can be withdrawn during the delay, and a call that names its epoch then reverts for good.
      if (kind === 'root' && last > current && (await plan.timelocks.governing(to)).length > 0) {
        remove(0n, current);
        remove(current + 1n, last, { apartAfter: ZERO_HASH });
      } else remove(0n, last);
    }
  }
  if (hasStranger && (await listAllowed(plan, rows)).entries.length === 0)
    plan.note('warning', 'allows', `no entry of ${to} was found`);
}

/** Tells a repeated revocation from a mistaken one. A registration that was cancelled counts too. */
async function wasEverAllowed(plan: Plan, contract: Hex, entry: Entry, { anyDevice }: ChainOptions): Promise<boolean> {
  const isDevice = entry.list.option === 'device';
  // A device need not be listed to get keys, while any is allowed.
  if (isDevice && anyDevice === true) return true;
  const isAddition = (change: (Entry & { readonly adds: boolean }) | null): boolean =>
    change?.adds === true && isSameEntry(entry, change);
  const wasScheduled = (await plan.scheduledCalls(contract)).some(
    ({ operation, data }) =>
      isAddition(entryChangeIn(data)) || (isDevice && data === ALLOW_ANY_DEVICE && operation.state !== 'done'),
  );
  return wasScheduled || (await plan.historyOf(contract)).changes.some(isAddition);
}

/** @param last the last row that counts; null for all */
async function isAboutToBeListed(plan: Plan, contract: Hex, entry: Entry, last: bigint | null): Promise<boolean> {
  return (await plan.waitingCalls(contract)).some(({ data }) => {
    const change = entryChangeIn(data);
    return (
      change?.adds === true && isSameEntry(entry, change) && (last === null || (change.epochs?.first ?? 0n) <= last)
    );
  });
}
