// A machine that has never had keys is described again when fleet.toml changes. Nothing of it needs to be kept.
import { deleteMachineFolder, hasMark, type Machine } from '../folder/machines.ts';
import { instructions } from '../policy/by-hand.ts';
import { proposeChange, readPolicy } from '../policy/change-policy.ts';
import type { Change } from '../policy/change.ts';
import { measurementsIn, type Wait } from '../policy/policy.ts';
import type { Run } from '../run.ts';
import { lacksKeys, type Replica } from '../state/replicas.ts';
import { measurementsOf } from './machines.ts';
import type { Machines, Presence } from './platform.ts';

/** Only a folder that has set a machine up has its mark, so a machine that is merely down may serve for a colleague. */
export function hasNeverServed(replica: Replica, presence: Presence | 'unknown', fleetHasRoot: boolean): boolean {
  if (!replica.hasSafeDefaults || hasMark(replica, 'set-up')) return false;
  if (replica.state === 'serving' || replica.state === 'unusable') return false;
  if (!fleetHasRoot || !hasMark(replica, 'listed') || presence === 'absent') return true;
  return lacksKeys(replica) && replica.hasKeys === false;
}

/** Deletes the machine's folder once the policy has removed it and the platform no longer has it. */
export async function discard(run: Run, platform: Machines, machine: Machine): Promise<Wait[]> {
  const [{ name }, measurements] = [machine, measurementsOf(machine)];
  const removal: Change = { code: 'REMOVE_KMS', subject: name, edits: [{ kind: 'remove-kms', name, measurements }] };
  run.say(`${name} has no keys yet, and ${run.fleet.path} has changed since it was described. It is described again.`);
  const view = await readPolicy(run, true);
  // A change that nobody has sent needs no removal, since it is withdrawn when its machine is gone.
  const mayBeAllowed = measurements.some((one) => view?.isComplete !== true || measurementsIn(view).includes(one));
  if (view === null && mayBeAllowed) run.say(instructions(removal));
  const waits = [
    mayBeAllowed ? await proposeChange(run, removal) : null,
    await platform.bringTo(machine, 'absent'),
  ].filter((wait) => wait !== null);
  if (waits.length > 0) return waits;
  await deleteMachineFolder(machine);
  if (machine.zone === undefined) run.say(`If you have deployed ${name}, have its host delete that VM.`);
  return [];
}
