// Retires the machines that fleet.toml no longer lists.
import { about, type Finding, finding, PersonMustAct, Stopped } from '../finding.js';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.js';
import { type Machine, noteUnfetchedLog, readMachines, retireMachine } from '../folder/machines.js';
import { judge } from '../judge/judge.js';
import { holdsRootEpoch, requiredRootEpoch } from '../judge/roots.js';
import { look } from '../state/look.js';
import { measurementsOf } from './machines.js';
import { observe, type Picture } from '../state/picture.js';
import { instructions } from '../policy/by-hand.js';
import { changePolicy, readPolicy } from '../policy/change-policy.js';
import type { Change } from '../policy/change.js';
import { answersOnAdminPort, isInFleetFile, lacksKeys, type Replica, serves, type Serving } from '../state/replicas.js';
import { pollUntil, type Run } from '../run.js';
import { noteSavedLog, noteUnsavedLog, saveLogOf } from '../logs/saved-logs.js';

/**
 * Retires each machine that fleet.toml no longer lists. The steps that need a person are collected, so that the person
 * changes the policy once for all machines.
 */
export async function retireUnlisted(run: Run): Promise<void> {
  const steps: Finding[] = [];
  for (const machine of readMachines(run.fleet).filter((one) => !isInFleetFile(run.fleet, one)))
    await retire(run, machine).catch((error: unknown) => {
      if (!(error instanceof PersonMustAct)) throw error;
      steps.push(...error.findings);
    });
  if (steps.length > 0) throw new PersonMustAct(...steps);
}

/**
 * Retires one machine: saves its audit log, removes its measurements from the policy, and moves its folder to retired/.
 */
async function retire(run: Run, machine: Machine): Promise<void> {
  const { fleet, say } = run;
  const { name } = machine;
  const picture = await demandTwoOtherReadyReplicas(run, name);
  // This is null for a machine that was not asked, such as one that --without names.
  const replica = picture.leaving.find((one) => one.name === name) ?? null;
  await saveLastLog(run, machine, replica);
  const measurements = unsharedMeasurements(fleet, picture, replica ?? machine);
  if (measurements.length === 0)
    say(`${name} has no measurement of its own that could be removed from the policy, so it serves until you stop it.`);
  else {
    const removal: Change = { code: 'REMOVE_KMS', subject: name, edits: [{ kind: 'remove-kms', name, measurements }] };
    const replicasBehind = async (): Promise<string[]> =>
      replica !== null && (await isStillAllowed(fleet, machine)) ? [name] : [];
    await changePolicy(run, removal, replicasBehind);
    // The log is saved again. The policy now refuses the machine, so it releases nothing more, and this copy is
    // complete.
    await saveLastLog(run, machine, replica);
    // In a policy that they cannot read, the commands cannot make the removal, and a machine that does not serve cannot
    // show whether somebody has made it. So the operator is told how.
    if (replica?.state !== 'serving' && (await readPolicy(run)) === null) say(instructions(removal));
  }
  // An entry that was renamed, or that led to another replica, shares its machine with an entry that stays.
  const unlessShared =
    measurements.length === 0 ? ', unless an entry of the fleet file still leads to that machine' : '';
  say(`Retiring ${name}. Shut its machine down${unlessShared}.`);
  await retireMachine(fleet, machine);
}

/**
 * Waits until the fleet can do without the named machine, and returns the fleet's picture.
 * @throws Stopped unless two listed replicas are ready and hold every root, and no address leads to a wrong machine
 */
async function demandTwoOtherReadyReplicas(run: Run, name: string): Promise<Picture> {
  const isSafe = (picture: Picture): boolean =>
    readyReplicasWithAllRoots(picture).length >= 2 && about(judge(picture), 'identity').length === 0;
  const picture = await pollUntil(() => observe(run), isSafe);
  if (isSafe(picture)) return picture;
  const heading = `${name} is not retired until two other replicas are ready and hold every root:`;
  throw new Stopped('REFUSED', obstaclesToRetiring(picture), heading);
}

function readyReplicasWithAllRoots(picture: Picture): Serving[] {
  const newest = requiredRootEpoch(picture);
  return picture.replicas.filter(serves).filter((one) => one.isReady && holdsRootEpoch(picture, one, newest));
}

/** The findings that explain why no machine may be retired now. */
function obstaclesToRetiring(picture: Picture): Finding[] {
  const findings = judge(picture);
  const obstacles = about(findings, 'identity');
  if (readyReplicasWithAllRoots(picture).length >= 2) return obstacles;
  if (picture.replicas.length < 2)
    obstacles.push(finding('TOO_FEW_REPLICAS', '', `Add replicas to ${picture.fleet.path}.`));
  return [...obstacles, ...about(findings, 'reach', 'policy', 'roots', 'health')];
}

/**
 * Saves the audit log of a machine that is being retired, or records that it is not saved.
 * @param replica the machine's state; null if it was not asked
 * @throws PersonMustAct if the log cannot be saved now, but perhaps later
 */
async function saveLastLog(run: Run, machine: Machine, replica: Replica | null): Promise<void> {
  if (replica === null) return noteUnfetchedLog(machine);
  // A machine that waits for keys has lost its disk. That is certain only if its computed measurement identifies it. An
  // adopted machine has none, and may be serving at another address.
  if (lacksKeys(replica) && !replica.isAdopted) return noteUnsavedLog(machine);
  if (answersOnAdminPort(replica) && (await saveLogOf(run, replica)) !== null) return noteSavedLog(run.fleet, machine);
  const { name } = machine;
  throw new PersonMustAct(
    finding('LOG_NOT_SAVED', name, [
      `This command failed to save the audit log of ${name}: ${serves(replica) ? 'it has no usable admin port, or does not serve its log there' : replica.why}.`,
      `To retire it all the same, keep its disk or a copy of its log, and repeat this command with --without ${name}.`,
    ]),
  );
}

/** The measurements of this machine that no other one has. Only those may leave the policy. */
function unsharedMeasurements(fleet: FleetFile, { replicas }: Picture, machine: Machine): string[] {
  const others = [...readMachines(fleet).filter(({ name }) => name !== machine.name), ...replicas];
  const ofOthers = others.flatMap(measurementsOf);
  return measurementsOf(machine).filter((one) => !ofOthers.includes(one));
}

/**
 * True if the policy in force still allows this machine, as far as its admin port shows. A KMS that the policy refuses
 * reports the states of its roots as 'unknown'.
 */
async function isStillAllowed(fleet: FleetFile, machine: Machine): Promise<boolean> {
  const replica = await look(fleet, machine);
  return answersOnAdminPort(replica) && replica.port.roots[0]?.state !== 'unknown';
}
