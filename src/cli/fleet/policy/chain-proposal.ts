// Proposes a change to a chain. Its record is saved before its file, so that a killed command proposes nothing twice.
import { isDeepStrictEqual } from 'node:util';
import { contractFunction, ZERO_HASH } from '../../../kms/policy/chain/abi.js';
import { argumentsOf, entryChangeIn, REGISTER_ROOT } from '../../chain/known-calls.js';
import { nextOperation, vetoOf } from '../../chain/operations.js';
import type { Plan, Step } from '../../chain/plan.js';
import { kmsRows } from '../../chain/rows.js';
import { CANCEL, idOf } from '../../chain/timelock.js';
import { finding, Stopped, stoppedAt } from '../finding.js';
import { type ChangeRecord, readChanges, removeChangeFiles, saveChanges } from '../folder/changes.js';
import { refused, type Run } from '../run.js';
import { allowedKmss, type Due, dueOf } from './chain-calls.js';
import { fateOf, isOpen, ownerOf, proposalOf } from './chain-fates.js';
import { headingOf, joined, offer, type Sendable, waitFor } from './chain-waits.js';
import { activates, type Change, type Edit, hasDecision, inWords, isRevocation } from './change.js';
import { demandKmssKnown } from './known-kmss.js';
import type { Fate, Wait } from './policy.js';

interface Proposing {
  readonly run: Run;
  readonly plan: Plan;
  readonly change: Change;
}

/** A change that waits, and its calls unless a timelock has them already. */
type Open = readonly [record: ChangeRecord, calls: readonly Sendable[]];

export async function proposeOnChain(run: Run, plan: Plan, change: Change): Promise<Wait | null> {
  const { fleet } = run;
  const proposing = { run, plan, change };
  for (const record of readChanges(fleet)) await setFate(run, record, await fateOf(plan, fleet, record, change.edits));
  const due = await dueOf(plan, fleet, change.edits);
  if (activates(due.edits)) await demandSafeActivation(proposing);
  const open = await cancellationFor(proposing, due);
  // An operation that is to be cancelled could otherwise run after the activation, and let a thief into the new root.
  if (open.length === 0 || !activates(due.edits)) open.push(...(await changesFor(proposing, due)));
  for (const [record, calls] of open) {
    await demandSingleRegistration(proposing, record);
    await offer(plan, fleet, record, calls);
  }
  const notFinal = recordsAbout(proposing).filter(({ fate }) => fate === 'executed');
  const waiting = [...notFinal, ...open.map(([record]) => record)];
  return joined(await Promise.all(waiting.map((record) => waitFor(plan, fleet, record))));
}

const recordsAbout = ({ run, change }: Proposing): ChangeRecord[] =>
  readChanges(run.fleet).filter(({ edits }) => change.edits.some((edit) => hasDecision(edits, edit)));

const callsOf = (calls: readonly Sendable[]): ChangeRecord['calls'] =>
  calls.map(({ to, call }) => ({ to, data: call.data }));

/** A file is for one stage of its change, so it goes when the change moves on. */
async function setFate({ fleet, say }: Run, record: ChangeRecord, fate: Fate): Promise<void> {
  if (fate === record.fate) return;
  await removeChangeFiles(fleet, record.number);
  await saveChanges(fleet, [{ ...record, fate }]);
  if (fate === 'withdrawn')
    say(`${headingOf(record)} It is withdrawn. Tell the signers not to send it, and to cancel it if it is scheduled.`);
}

/** An activation cannot be undone, so it needs to know every KMS that is allowed or waits. */
async function demandSafeActivation(proposing: Proposing): Promise<void> {
  const { run, plan, change } = proposing;
  // A file that was written before must not outlive a check that fails now.
  for (const { number } of recordsAbout(proposing)) await removeChangeFiles(run.fleet, number);
  const { kmss, isComplete } = await allowedKmss(plan, await kmsRows(plan));
  const allowed = kmss.map(({ measurement }) => measurement);
  for (const edit of change.edits) if (edit.kind === 'activate-root') demandKmssKnown(run.fleet, edit, allowed);
  if (isComplete) return;
  const text = [
    'nothing is activated, since the contract may allow KMSs, or its timelock may hold operations, that were not seen:',
    ...(await plan.gaps()),
    ...plan.newer,
    'Repeat this command. If the search fails again, see "Searches for events" in docs/guides/on-chain-policy.md.',
  ];
  throw new Stopped('UNAVAILABLE', [finding('POLICY_NOT_CHECKED', change.subject, text)]);
}

/** Cancellations are a change of their own, so that a revocation does not revert with one that comes too late. */
async function cancellationFor(proposing: Proposing, { cancellations }: Due): Promise<Open[]> {
  const { run, change } = proposing;
  const calls = cancellations.map(({ timelock, id }) => ({ to: timelock, call: contractFunction(CANCEL)(id) }));
  for (const record of recordsAbout(proposing).filter(({ form, fate }) => form === 'cancellation' && fate === 'unsent'))
    if (isDeepStrictEqual(record.calls, callsOf(calls))) return [[record, calls]];
    else await setFate(run, record, 'withdrawn');
  if (calls.length === 0) return [];
  const record = await newRecord(proposing, 0, 'cancellation', change.edits.filter(isRevocation), calls);
  await saveChanges(run.fleet, [record]);
  return [[record, calls]];
}

/** The open changes that have some of the due edits, and new ones for the other edits. */
async function changesFor(proposing: Proposing, due: Due): Promise<Open[]> {
  const { run, plan, change } = proposing;
  const open: Open[] = [];
  for (const record of recordsAbout(proposing).filter(isOpen)) {
    if (record.form === 'cancellation' || record.fate === 'executed') continue;
    const calls = await callsIfStillRight(proposing, record, due);
    if (calls === null) await setFate(run, record, 'withdrawn');
    else open.push([record, calls]);
  }
  const isFresh = (edit: Edit): boolean => !open.some(([{ edits }]) => hasDecision(edits, edit));
  // Only a further KMS needs nothing of a change that is open. Any other edit waits until that has run.
  const fresh = change.edits.filter((edit) => isFresh(edit) && (open.length === 0 || edit.kind === 'allow-kms'));
  return [...open, ...(await newChanges(proposing, await dueOf(plan, run.fleet, fresh)))];
}

/** A change is never amended. So an unsent one is right only while its edits need exactly its calls. */
async function callsIfStillRight(
  { run, plan, change }: Proposing,
  { fate, edits, calls }: ChangeRecord,
  due: Due,
): Promise<readonly Sendable[] | null> {
  if (fate === 'scheduled') {
    const { rootCount } = await kmsRows(plan);
    // A root that is registered twice takes two epochs.
    const isLate = edits.some((edit) => edit.kind === 'register-root' && edit.epoch < rootCount);
    return !isLate && edits.some((edit) => hasDecision(due.edits, edit)) ? [] : null;
  }
  const own = change.edits.filter((edit) => hasDecision(edits, edit));
  const { batches } = await dueOf(plan, run.fleet, own);
  return batches.find((steps) => isDeepStrictEqual(callsOf(steps), calls)) ?? null;
}

async function newChanges(proposing: Proposing, { edits, batches }: Due): Promise<Open[]> {
  const { run, plan } = proposing;
  const earlier = recordsAbout(proposing).filter(({ form }) => form !== 'cancellation');
  for (const edit of edits) demandNoVeto(run, earlier, edit);
  const open: Open[] = [];
  for (const [index, steps] of batches.entries()) {
    // A further batch only removes KMSs from a pending root epoch.
    const record = await newRecord(proposing, index, 'direct', index === 0 ? edits : edits.filter(isRevocation), steps);
    const timelock = await plan.timelocks.at(record.owner);
    if (timelock === null) open.push([record, steps]);
    else {
      const { proposal, readyAt } = await nextOperation(plan, timelock, steps, ZERO_HASH);
      // Another copy of the folder may have proposed the same, and this one knows nothing of its fate.
      const isVetoed = earlier.length === 0 && vetoOf(timelock, steps.filter(isDecisive)) !== undefined;
      const fate = readyAt !== null ? 'scheduled' : isVetoed ? 'cancelled' : 'unsent';
      open.push([{ ...record, form: 'operation', salt: proposal.salt, fate }, steps]);
    }
  }
  const records = open.map(([record]) => record);
  if (records.length > 0) await saveChanges(run.fleet, records);
  const vetoed = records.find(({ fate }) => fate === 'cancelled');
  if (vetoed !== undefined) throw vetoOn(vetoed);
  return open;
}

/** False for a removal, and for an OS image or a device, which other machines share. */
function isDecisive({ call }: Step): boolean {
  const change = entryChangeIn(call.data);
  return change === null || (change.adds && change.list.option === 'mrAggregated');
}

/** Stops at an edit that the signers have cancelled, or that somebody has taken back after it had run. */
function demandNoVeto({ again = [] }: Run, earlier: readonly ChangeRecord[], edit: Edit): void {
  const last = earlier.findLast(({ edits }) => hasDecision(edits, edit));
  if (last === undefined || again.includes(last.number)) return;
  const hasRun = last.fate === 'done' || last.fate === 'executed';
  const isUndone = hasRun && !isRevocation(edit) && last.edits.some((one) => isDeepStrictEqual(one, edit));
  if (last.fate === 'cancelled' || isUndone) throw vetoOn(last);
}

function vetoOn({ number, edits }: ChangeRecord): Stopped {
  const text = `change ${number}, to ${inWords(edits)}, was cancelled or taken back on the chain, and is not proposed again. Ask the signers why. If you still want it, repeat this command with --again ${number}`;
  return stoppedAt('CHANGE_CANCELLED', String(number), text);
}

/** @param index counts the new records that are not saved yet */
async function newRecord(
  { run, plan, change: { code, subject } }: Proposing,
  index: number,
  form: ChangeRecord['form'],
  edits: readonly Edit[],
  calls: readonly Sendable[],
): Promise<ChangeRecord> {
  const owner = await ownerOf(plan);
  if (owner === null) throw refused(`the contract has no owner, so nobody can ${inWords(edits)}`);
  const number = (readChanges(run.fleet).at(-1)?.number ?? 0) + 1 + index;
  const block = plan.view.head.header.number;
  return { number, code, subject, edits, form, owner, calls: callsOf(calls), salt: ZERO_HASH, block, fate: 'unsent' };
}

/** A registration names no epoch, so the same root would take a second one if two operations registered it. */
async function demandSingleRegistration({ run, plan }: Proposing, record: ChangeRecord): Promise<void> {
  const registers = ({ data }: ChangeRecord['calls'][number]): boolean => argumentsOf(REGISTER_ROOT, data) !== null;
  if (record.form !== 'operation' || !record.calls.some(registers)) return;
  const waiting = (await plan.timelocks.at(record.owner))?.waiting ?? [];
  const other = waiting.find(({ id, calls }) => id !== idOf(proposalOf(record)) && calls.some(registers));
  if (other === undefined) return;
  await removeChangeFiles(run.fleet, record.number);
  throw refused(
    `operation ${other.id} is waiting in the timelock, and registers a root too. Have the signers execute or cancel it, and repeat this command`,
  );
}
