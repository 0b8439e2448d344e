// The checks of a contract and its timelock before a change is offered to the signers.
import { argumentsOf, REGISTER_ROOT } from '../../chain/known-calls.ts';
import { KEEP_ROOT, strandedByRoot } from '../../chain/new-keys.ts';
import type { Plan } from '../../chain/plan.ts';
import { kmsRows } from '../../chain/rows.ts';
import { idOf } from '../../chain/timelock.ts';
import { strandingRefusal } from '../../shared/project/new-keys.ts';
import { finding, Stopped, stoppedAt } from '../finding.ts';
import { readApps } from '../folder/apps.ts';
import { type ChangeRecord, readChanges, removeChangeFiles } from '../folder/changes.ts';
import { refused, type Run } from '../run.ts';
import { otherApplications } from './chain-apps.ts';
import { allowedKmss } from './chain-calls.ts';
import { isOpen, proposalOf } from './chain-fates.ts';
import { activates, type Change, hasDecision } from './change.ts';
import { demandKmssKnown } from './known-kmss.ts';

export interface Proposing {
  readonly run: Run;
  readonly plan: Plan;
  readonly change: Change;
}

export const recordsAbout = ({ run, change }: Proposing): ChangeRecord[] =>
  readChanges(run.fleet).filter(({ edits }) => change.edits.some((edit) => hasDecision(edits, edit)));

/** An activation cannot be undone, so it needs to know every KMS that is allowed or waits. */
export async function demandSafeActivation(proposing: Proposing): Promise<void> {
  const { run, plan, change } = proposing;
  // A file that was written before must not outlive a check that fails now.
  for (const { number } of recordsAbout(proposing)) await removeChangeFiles(run.fleet, number);
  const { kmss } = await allowedKmss(plan, await kmsRows(plan));
  const allowed = kmss.map(({ measurement }) => measurement);
  for (const edit of change.edits) if (edit.kind === 'activate-root') demandKmssKnown(run.fleet, edit, allowed);
  // Anybody can register an application, so one that appears during the delay stops nothing.
  if (!recordsAbout(proposing).some(({ fate }) => fate === 'scheduled')) {
    await demandAppsKnown(proposing);
    await demandNobodyStranded(proposing);
  }
  await demandCompleteSearch(
    proposing,
    'nothing is activated, since the contracts may allow entries, or their timelock may hold operations, that were not seen:',
  );
}

/** After a leak, the thief can pose as every version that is not revoked, and would get the new root's keys. */
async function demandAppsKnown({ run, plan, change }: Proposing): Promise<void> {
  const known = change.edits.find((edit) => edit.kind === 'activate-root')?.knownApps;
  const others = known === undefined ? [] : await otherApplications(plan, await kmsRows(plan), known);
  const findings = others.map((id) =>
    finding('APPLICATIONS_ON_LEAKED_ROOT', id, [
      `The contract has the application ${id}, whose versions would get the new root's keys, and ${run.fleet.path} does not name it.`,
      `If it is yours, add a table [app.<name>] with id = "${id}". If you are sure that it has had no keys, or its owner has revoked them, add --without ${id}.`,
    ]),
  );
  if (findings.length > 0) throw new Stopped('REFUSED', findings, 'nothing was activated:');
}

/** For a planned activation. The owners of named applications have chosen in `dstack fleet allow`, or with --without. */
async function demandNobodyStranded(proposing: Proposing): Promise<void> {
  const { run, plan, change } = proposing;
  const edit = change.edits.find((one) => one.kind === 'activate-root');
  if (edit === undefined || change.code !== 'ACTIVATE_ROOT') return;
  // An open change has passed this check, and `dstack fleet apply` continues it without the options.
  if (recordsAbout(proposing).some((record) => isOpen(record) && activates(record.edits))) return;
  const named = [...readApps(run.fleet).values()].map(({ id }) => id);
  const stranded = await strandedByRoot(plan, await kmsRows(plan), edit.root.caPubkey, run.newKeys ?? {}, named);
  if (stranded.length > 0) throw stoppedAt('APPLICATIONS_STRANDED', '', strandingRefusal(stranded, KEEP_ROOT));
}

/** An operation keeps the delay under which it was scheduled, so none may be left when the delay rises. */
export async function demandEmptyTimelock(proposing: Proposing, record: ChangeRecord): Promise<void> {
  if (record.form !== 'operation' || !record.edits.some(({ kind }) => kind === 'raise-delay')) return;
  const { run, plan } = proposing;
  const timelock = await plan.timelocks.at(record.owner);
  // Any that waits for longer than the new delay, from now, is harmless.
  const soon = plan.view.head.header.timestamp + (run.fleet.timelock?.delay ?? 0);
  const others = (timelock?.waiting ?? []).filter(
    ({ id, readyAt }) => id !== idOf(proposalOf(record)) && readyAt < soon,
  );
  if (others.length === 0 && timelock?.gap === null && plan.newer.length === 0) return;
  await removeChangeFiles(run.fleet, record.number);
  await demandCompleteSearch(
    proposing,
    'the delay is not raised, since the timelock may hold operations that were not seen:',
  );
  throw refused(
    `the delay is not raised, since these operations could still run without it: ${others.map(({ id }) => id).join(', ')}. \`dstack chain check\` shows them. Have the signers execute or cancel each, and repeat this command`,
  );
}

export async function demandCompleteSearch({ plan, change }: Proposing, heading: string): Promise<void> {
  const gaps = [...(await plan.gaps()), ...plan.newer];
  if (gaps.length === 0) return;
  const text = [
    heading,
    ...gaps,
    'Repeat this command. If the search fails again, see "Searches for events" in docs/guides/on-chain-policy.md.',
  ];
  throw new Stopped('UNAVAILABLE', [finding('POLICY_NOT_CHECKED', change.subject, text)]);
}

/** A registration names no epoch, so the same root would take a second one if two operations registered it. */
export async function demandSingleRegistration({ run, plan }: Proposing, record: ChangeRecord): Promise<void> {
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
