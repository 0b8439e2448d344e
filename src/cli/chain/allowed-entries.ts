// Finds the entries that a contract allows now. Its lists cannot be enumerated, so its events name the candidates.
import type { Hex } from '../../kms/policy/chain/abi.ts';
import { inParallel } from './in-parallel.ts';
import { entryChangeIn, isNameMarker } from './known-calls.ts';
import type { Plan } from './plan.ts';
import { asOption, type Entry, isListed, isSameEntry, optionOf, type Rows } from './rows.ts';

export interface AllowedEntry {
  /** The option of `dstack chain` that names such an entry. */
  readonly option: string;
  readonly value: Hex;
  /** The epochs that list it; none if it only waits in a timelock. */
  readonly epochs: readonly number[];
  /** The block in which it was allowed for the first time, even if it was revoked since; null if it never was. */
  readonly firstBlock: number | null;
}

export interface AllowedEntries {
  readonly entries: readonly AllowedEntry[];
  /** The ids of the applications that are registered; only for DstackKms. */
  readonly applications?: readonly Hex[];
  /** False if some events or operations were not seen, so that there may be more. */
  readonly isComplete: boolean;
}

/** Notes each entry that is listed in any epoch, or that a waiting operation would add. */
export async function listAllowed(plan: Plan, { kind, contract, hasEpochs }: Rows): Promise<AllowedEntries> {
  const { changes, applications, gap } = await plan.historyOf(contract);
  const added = changes.filter(({ adds }) => adds);
  const waiting = (await plan.waitingCalls(contract))
    .flatMap(({ data }) => entryChangeIn(data) ?? [])
    .filter(({ adds }) => adds);
  const candidates = new Map<string, Entry>([...added, ...waiting].map((entry) => [asOption(entry), entry]));
  const additions = Map.groupBy(added, asOption);
  const own = [...candidates.values()].filter(({ list, value }) => list.kind === kind && !isNameMarker(value));
  const found = await inParallel(own, async (entry) => {
    const past = additions.get(asOption(entry)) ?? [];
    const listed = await inParallel(new Set(past.map(({ epoch }) => epoch)), async (epoch) =>
      (await plan.view.head.probe(contract, isListed(entry, epoch))) === true ? [Number(epoch)] : [],
    );
    return { entry, epochs: listed.flat().sort((a, b) => a - b), firstBlock: past[0]?.block ?? null };
  });
  const entries: AllowedEntry[] = [];
  for (const { entry, epochs, firstBlock } of found) {
    const { list, value } = entry;
    if (epochs.length > 0)
      plan.note('ok', 'allows', `${list.name} ${value}${hasEpochs ? ` in ${kind} epoch ${epochs.join(', ')}` : ''}`);
    if (epochs.length > 0 || waiting.some((one) => isSameEntry(entry, one)))
      entries.push({ option: optionOf(list), value, epochs, firstBlock });
  }
  const timelocks = await plan.timelocks.governing(contract);
  const isComplete = gap === null && plan.newer.length === 0 && timelocks.every((timelock) => timelock.gap === null);
  return { entries, isComplete, ...(kind === 'root' && { applications }) };
}
