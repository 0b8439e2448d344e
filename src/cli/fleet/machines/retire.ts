// Retires the machines that fleet.toml no longer lists.
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { finding } from '../finding.ts';
import { type Machine, noteUnfetchedLog, readMachines, retireMachine } from '../folder/machines.ts';
import { noteSavedLog, noteUnsavedLog, saveLogOf } from '../logs/saved-logs.ts';
import { instructions } from '../policy/by-hand.ts';
import { changePolicy, readPolicy } from '../policy/change-policy.ts';
import type { Change, Edit } from '../policy/change.ts';
import type { Wait } from '../policy/policy.ts';
import type { Run } from '../run.ts';
import { look } from '../state/look.ts';
import type { Picture } from '../state/picture.ts';
import { answersOnAdminPort, lacksKeys, type Replica, serves } from '../state/replicas.ts';
import { comparableInputs, measurementsOf } from './machines.ts';

interface Leaving {
  readonly machine: Machine;
  /** null for a machine that was not asked, such as one that --without names. */
  readonly replica: Replica | null;
}

/** Such a machine never asks whether the policy allows it, so it cannot show its removal, and serves until it is stopped. */
const ignoresRemoval = ({ machine }: Leaving): boolean =>
  comparableInputs(machine)['settings.core.insecure_skip_self_authorization'] === 'true';

/**
 * Saves the audit logs of these machines, removes their measurements from the policy in one change, and moves their
 * folders to retired/. Returns a wait for each machine whose log cannot be saved now, and which therefore stays.
 * @throws PersonMustAct while that change waits
 */
export async function retire(run: Run, picture: Picture, machines: readonly Machine[]): Promise<Wait[]> {
  const { fleet, say } = run;
  const waits: Wait[] = [];
  const withSavedLogs = async (all: readonly Leaving[]): Promise<Leaving[]> => {
    const saved: Leaving[] = [];
    for (const one of all) {
      const wait = await saveLastLog(run, one);
      if (wait === null) saved.push(one);
      else waits.push(wait);
    }
    return saved;
  };
  const leaving = await withSavedLogs(
    machines.map((machine) => ({
      machine,
      replica: picture.leaving.find(({ name }) => name === machine.name) ?? null,
    })),
  );
  const staying = readMachines(fleet).filter(({ name }) => !leaving.some(({ machine }) => machine.name === name));
  const kept = new Set([...staying, ...picture.replicas].flatMap(measurementsOf));
  const ownOf = ({ machine, replica }: Leaving): string[] =>
    measurementsOf(replica ?? machine).filter((one) => !kept.has(one));
  const [removed, sharing] = [
    leaving.filter((one) => ownOf(one).length > 0),
    leaving.filter((one) => ownOf(one).length === 0),
  ];
  const edits = removed.map((one): Edit => ({ kind: 'remove-kms', name: one.machine.name, measurements: ownOf(one) }));
  const removal: Change = { code: 'REMOVE_KMS', subject: removed[0]?.machine.name ?? '', edits };
  if (edits.length > 0) await changePolicy(run, removal, () => stillAllowed(fleet, removed));
  // The policy now refuses these machines, so they release nothing more, and this copy of their logs is complete.
  const refused = await withSavedLogs(removed);
  // In a policy that they cannot read, the commands cannot make the removal, and a machine that does not serve cannot
  // show whether somebody has made it. So the operator is told how.
  if (
    refused.some((one) => one.replica?.state !== 'serving' || ignoresRemoval(one)) &&
    (await readPolicy(run)) === null
  )
    say(instructions(removal));
  for (const { machine } of refused.filter(ignoresRemoval))
    say(`Warning: ${machine.name} does not check that the policy allows it, so it gives keys until you stop it.`);
  for (const { machine } of refused) {
    say(`Retiring ${machine.name}. Shut its machine down.`);
    await retireMachine(fleet, machine);
  }
  // An entry that was renamed, or that led to another replica, shares its machine with an entry that stays.
  for (const { machine } of sharing) {
    say(
      `${machine.name} has no measurement of its own that could be removed from the policy, so it serves until you stop it.`,
    );
    say(
      `Retiring ${machine.name}. Shut its machine down, unless an entry of the fleet file still leads to that machine.`,
    );
    await retireMachine(fleet, machine);
  }
  return waits;
}

/** Saves the audit log of a machine that is being retired, or records that it is not saved. */
async function saveLastLog(run: Run, { machine, replica }: Leaving): Promise<Wait | null> {
  const { name } = machine;
  if (replica === null) await noteUnfetchedLog(machine);
  // A machine that waits for keys has lost its disk. That is certain only if its measurement identifies it. An adopted
  // machine has none, and may be serving at another address. One that was never verified has never had keys.
  else if ((lacksKeys(replica) && !replica.isAdopted) || replica.state === 'unverified') await noteUnsavedLog(machine);
  else if (answersOnAdminPort(replica) && (await saveLogOf(run, replica)) !== null)
    await noteSavedLog(run.fleet, machine);
  else {
    const text = [
      `This command failed to save the audit log of ${name}: ${serves(replica) ? 'it has no usable admin port, or does not serve its log there' : replica.why}.`,
      `To retire it all the same, keep its disk or a copy of its log, and repeat this command with --without ${name}.`,
    ];
    return { ...finding('LOG_NOT_SAVED', name, text), who: 'you' };
  }
  return null;
}

/**
 * Names the machines that the policy in force still allows, as far as their admin ports show. A KMS that the policy
 * refuses reports the states of its roots as 'unknown'.
 */
async function stillAllowed(fleet: FleetFile, leaving: readonly Leaving[]): Promise<string[]> {
  const asked = leaving
    .filter((one) => one.replica !== null && !ignoresRemoval(one))
    .map(({ machine }) => look(fleet, machine));
  const replicas = (await Promise.all(asked)).filter(answersOnAdminPort);
  return replicas.filter(({ port }) => port.roots[0]?.state !== 'unknown').map(({ name }) => name);
}
