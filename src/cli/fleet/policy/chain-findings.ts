// The findings of `dstack fleet status` in a contract. A store is part of the picture, and the judge reads it there.
import { CommandError } from '../../../lib/errors/command-error.ts';
import { type Finding, finding, POLICY } from '../finding.ts';
import { unknownKmsFinding } from '../judge/policy.ts';
import { measurementsOf } from '../machines/machines.ts';
import type { Run } from '../run.ts';
import type { Picture } from '../state/picture.ts';
import { isOnChain, kmsCommand } from './by-hand.ts';
import { readPolicy } from './change-policy.ts';
import { type Edit, hasDecision, inWords } from './change.ts';
import { measurementsIn, type PolicyView } from './policy.ts';

/** Also returns the whole view of the policy, which is null if that was not read. */
export async function chainFindings(
  run: Run,
  picture: Picture,
): Promise<{ view: PolicyView | null; findings: Finding[] }> {
  if (!isOnChain(run.fleet)) return { view: picture.store && (await readPolicy(run)), findings: [] };
  const unchecked = (why: string): Finding =>
    finding('POLICY_NOT_CHECKED', POLICY, `It is not known which KMSs the contract allows, since ${why}.`);
  try {
    const view = await readPolicy(run, true);
    if (view === null) return { view, findings: [unchecked('it has rules of its own')] };
    const gaps = view.isComplete ? [] : [unchecked('its events were not searched completely')];
    const doubts = view.doubts.map((text) => finding('WARNING', POLICY, text));
    return { view, findings: [...kmsFindings(picture, view), ...changeFindings(view), ...doubts, ...gaps] };
  } catch (error) {
    if (!(error instanceof CommandError) || error.code !== 'UNAVAILABLE') throw error;
    return { view: null, findings: [unchecked(`the chain was not read: ${error.message}`)] };
  }
}

function* kmsFindings(
  { fleet, machines, replicas, retired, acknowledged }: Picture,
  view: PolicyView,
): Iterable<Finding> {
  const expected = [...machines, ...replicas].flatMap(measurementsOf).concat(acknowledged);
  for (const measurement of measurementsIn(view).filter((one) => !expected.includes(one))) {
    const machine = retired.find((one) => measurementsOf(one).includes(measurement));
    if (machine === undefined) yield unknownKmsFinding(fleet, measurement);
    else {
      const command = kmsCommand(fleet, 'revoke', [measurement]);
      const text = `the contract allows the retired KMS ${machine.name}, or is about to. Send what \`${command}\` prints`;
      yield finding('RETIRED_KMS_ALLOWED', machine.name, text, command);
    }
  }
}

/** The changes that wait, and those that were cancelled and not asked for again. */
function* changeFindings({ changes }: PolicyView): Iterable<Finding> {
  for (const [index, { number, edits, fate, wait }] of changes.entries()) {
    const isAskedLater = (edit: Edit): boolean => changes.slice(index + 1).some((one) => hasDecision(one.edits, edit));
    if (wait !== null) yield wait;
    else if (fate === 'cancelled' && !edits.some(isAskedLater))
      yield finding('NOTE', String(number), `Change ${number}, to ${inWords(edits)}, was cancelled.`);
  }
}
