import { CommandError } from '../../lib/errors/command-error.js';
import { contractFunction, type Hex, ZERO_HASH } from '../../kms/policy/chain/abi.js';
import { entryChangeIn, EPOCH_RANGE } from './known-calls.js';
import type { ChainOptions } from './options.js';
import { ownRules, type Plan } from './plan.js';
import { entriesOf, type Entry, isListed, isSameEntry, type Rows } from './rows.js';

const MAX_ROWS = 1024n;

/**
 * Clears every row: callers may ask for earlier epochs, and a prepared one becomes current later.
 * @param last to clear only the retired rows up to this one
 */
export async function removeEntries(plan: Plan, rows: Rows, options: ChainOptions, last = rows.last): Promise<void> {
  const { kind, contract: to, hasEpochs, current } = rows;
  if (last > MAX_ROWS) throw new CommandError('REFUSED', `${to} has more than ${MAX_ROWS} epochs`);
  for (const entry of entriesOf(rows, options)) {
    const {
      list: { name, setter },
      value,
    } = entry;
    plan.asked.entries.push({ ...entry, to, adds: false, epochs: hasEpochs ? { first: 0n, last } : null });
    const found: (boolean | null)[] = [];
    for (let row = 0n; row <= last; row++) found.push(await plan.view.head.probe(to, isListed(entry, row)));
    const epochs = found.flatMap((isThere, row) => (isThere === true ? [BigInt(row)] : []));
    if (found.includes(null)) plan.note('failed', name, ownRules(to));
    else if (epochs.length === 0 && (await isAboutToBeListed(plan, to, entry, last < rows.last ? last : null)))
      plan.note('warning', name, `${value} is not listed yet, but will be unless the cancellation is sent`);
    else if (epochs.length === 0)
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
