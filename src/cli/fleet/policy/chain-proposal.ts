// Proposes a change to a chain. Its record is saved before its file, so that a killed command proposes nothing twice.
import { isDeepStrictEqual } from 'node:util';
import { contractFunction, ZERO_HASH } from '../../../kms/policy/chain/abi.ts';
import { inParallel } from '../../chain/in-parallel.ts';
import { ACTIVATE_ROOT, argumentsOf, entryChangeIn, REGISTER_ROOT, WITHDRAW_ROOT } from '../../chain/known-calls.ts';
import { nextOperation, vetoOf } from '../../chain/operations.ts';
import type { Plan, Step } from '../../chain/plan.ts';
import { kmsRows } from '../../chain/rows.ts';
import { CANCEL } from '../../chain/timelock.ts';
import { isAskedNow } from '../apps/requests.ts';
import { type Stopped, stoppedAt } from '../finding.ts';
import { type ChangeRecord, readChanges, removeChangeFiles, saveChanges } from '../folder/changes.ts';
import { refused, type Run } from '../run.ts';
import { type Due, dueOf } from './chain-calls.ts';
import { fatesOf, isOpen } from './chain-fates.ts';
import { finalIdOf } from './chain-apps.ts';
import { ownerOf } from './chain-owner.ts';
import { headingOf, joined, offer, type Sendable, waitFor } from './chain-waits.ts';
import { activates, type Change, type Edit, hasDecision, inWords, isRevocation, removesVersions } from './change.ts';
import {
  demandCompleteSearch,
  demandEmptyTimelock,
  demandSafeActivation,
  demandSingleRegistration,
  type Proposing,
  recordsAbout,
} from './chain-guards.ts';
import type { Fate, Progress } from './policy.ts';

const INDEPENDENT = new Set<Edit['kind']>(['allow-kms', 'remove-kms', 'allow-device', 'create-app', 'allow-version']);

/** A change that waits, and its calls unless a timelock has them already. */
type Open = readonly [record: ChangeRecord, calls: readonly Sendable[]];

export async function proposeOnChain(run: Run, plan: Plan, change: Change): Promise<Progress> {
  const { fleet } = run;
  const proposing = { run, plan, change };
  for (const [record, fate] of await fatesOf(plan, fleet, change.edits)) await setFate(run, record, fate);
  const due = await dueOf(plan, fleet, change.edits);
  if (activates(due.edits)) await demandSafeActivation(proposing);
  const open = await cancellationFor(proposing, due);
  // An operation that is to be cancelled could otherwise run after the activation, and let a thief into the new root.
  if (open.length === 0 || !activates(due.edits)) open.push(...(await changesFor(proposing, due)));
  for (const [record, calls] of open) {
    await demandSingleRegistration(proposing, record);
    await demandEmptyTimelock(proposing, record);
    await offer(plan, fleet, record, calls);
  }
  const notFinal = recordsAbout(proposing).filter(({ fate }) => fate === 'executed');
  const waiting = [...notFinal, ...open.map(([record]) => record)];
  const wait = joined(await Promise.all(waiting.map((record) => waitFor(plan, fleet, record))));
  if (wait === null && change.edits.some(({ kind }) => kind === 'remove-other-versions'))
    await demandCompleteSearch(proposing, 'the known versions are revoked, but the contracts may allow others:');
  const pending = [...due.edits, ...waiting.flatMap(({ edits }) => edits)];
  const done = change.edits.filter((edit) => !hasDecision(pending, edit));
  return { wait, done, created: await idsOfCreated(proposing, done) };
}

async function idsOfCreated({ run, plan }: Proposing, done: readonly Edit[]): Promise<Map<string, string>> {
  const creations = done.filter((edit) => edit.kind === 'create-app');
  const ids = await inParallel(creations, async ({ name }): Promise<[string, string][]> => {
    const id = await finalIdOf(plan, run.fleet, name);
    return id === null ? [] : [[name, id]];
  });
  return new Map(ids.flat());
}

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
  // An edit that may need a change which is open waits until that has run.
  const isBound = due.edits.some(({ kind }) => ['activate-root', 'accept-ownership', 'raise-delay'].includes(kind));
  const mayGo = (edit: Edit): boolean =>
    open.length === 0 || (!isBound && (INDEPENDENT.has(edit.kind) || removesVersions(edit)));
  // Any other command only follows a version's change, and does not replace one that is withdrawn or taken back.
  const isAsked = (edit: Edit): boolean =>
    edit.kind !== 'allow-version' || isAskedNow(run, edit) || activates(due.edits);
  const fresh = change.edits.filter((edit) => isFresh(edit) && mayGo(edit) && isAsked(edit));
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
  // The owner's edits come with others, and stand or fall with those.
  const asked = edits.filter(({ kind }) => kind !== 'accept-ownership' && kind !== 'raise-delay');
  for (const edit of asked.length > 0 ? asked : edits) demandNoVeto(run, earlier, edit);
  const open: Open[] = [];
  for (const [index, steps] of batches.entries()) {
    // A further batch only removes KMSs from a pending root epoch.
    const record = await newRecord(proposing, index, 'direct', index === 0 ? edits : edits.filter(isRevocation), steps);
    const timelock = await plan.timelocks.at(record.owner);
    // Anybody may create an application, so that alone needs no delay.
    if (timelock === null || steps.every(({ by }) => by === 'anybody')) open.push([record, steps]);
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

/** False for a removal, and for what other machines and versions share, such as an OS image, a device or the delay. */
function isDecisive({ call: { data } }: Step): boolean {
  const change = entryChangeIn(data);
  if (change !== null) return change.adds && ['mrAggregated', 'composeHash'].includes(change.list.option);
  return [REGISTER_ROOT, ACTIVATE_ROOT, WITHDRAW_ROOT].some((signature) => argumentsOf(signature, data) !== null);
}

/** Stops at an edit that the signers have cancelled, or that somebody has taken back after it had run. */
function demandNoVeto({ again = [] }: Run, earlier: readonly ChangeRecord[], edit: Edit): void {
  const last = earlier.findLast(({ edits }) => hasDecision(edits, edit));
  if (last === undefined || again.includes(last.number) || ('after' in edit && last.number <= edit.after)) return;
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
  const owner = await ownerOf(plan, run.fleet);
  if (owner === null) throw refused(`the contract has no owner, so nobody can ${inWords(edits)}`);
  const number = (readChanges(run.fleet).at(-1)?.number ?? 0) + 1 + index;
  const block = plan.view.head.header.number;
  return { number, code, subject, edits, form, owner, calls: callsOf(calls), salt: ZERO_HASH, block, fate: 'unsent' };
}
