// Retires the machines that fleet.toml no longer lists.
import { revokeKms } from '../policy/changes.js';
import { about, type Finding, finding, PersonMustAct, Stopped } from './finding.js';
import type { FleetFile } from './fleet-file.js';
import { judge } from './judge.js';
import { holds, newestRoot } from './judge/roots.js';
import { look } from './look.js';
import { type Machine, measurementsOf, readMachines, retireMachine } from './machines.js';
import { observe, type Picture } from './picture.js';
import { changePolicy, instructions, measurementsInWords, type PolicyStep } from './policy-steps.js';
import { isAdministered, isListed, lacksKeys, type Replica, serves, type Serving } from './replicas.js';
import { pollUntil, type Run } from './run.js';
import { noteUnsavedLog, saveLogOf } from './saved-logs.js';

/** The steps that need a person are collected, so that the person changes or sends the policy once for all machines. */
export async function retireUnlisted(run: Run): Promise<void> {
  const steps: Finding[] = [];
  for (const machine of readMachines(run.fleet).filter((one) => !isListed(run.fleet, one)))
    await retire(run, machine).catch((error: unknown) => {
      if (!(error instanceof PersonMustAct)) throw error;
      steps.push(...error.findings);
    });
  if (steps.length > 0) throw new PersonMustAct(...steps);
}

async function retire(run: Run, machine: Machine): Promise<void> {
  const { fleet, say } = run;
  const { name } = machine;
  const picture = await demandTwoOtherHolders(run, name);
  // This is null for a machine that was not asked, such as one that --without names.
  const replica = picture.leaving.find((one) => one.name === name) ?? null;
  await saveLastLog(run, machine, replica);
  const measurements = unsharedMeasurements(fleet, picture, replica ?? machine);
  if (measurements.length === 0) say(`${name} has no measurement of its own, so it serves until you stop it.`);
  else {
    const removal = removalStep(name, measurements);
    const behind = async (): Promise<string[]> =>
      replica !== null && (await isStillAllowed(fleet, machine)) ? [name] : [];
    await changePolicy(run, { ...removal, behind });
    // From here on it releases nothing, so this copy is complete.
    await saveLastLog(run, machine, replica);
    // The commands can neither edit this policy nor see from the machine whether somebody has.
    if (fleet.policyFiles.length === 0 && replica?.state !== 'serving')
      for (const line of instructions(fleet, removal)) say(line);
  }
  say(`Retiring ${name}. Shut its machine down.`);
  await retireMachine(fleet, machine);
}

/** @throws Stopped unless two listed replicas are ready and hold every root, and no address leads to a wrong machine */
async function demandTwoOtherHolders(run: Run, name: string): Promise<Picture> {
  const isSafe = (picture: Picture): boolean =>
    readyHolders(picture).length >= 2 && about(judge(picture), 'identity').length === 0;
  const picture = await pollUntil(() => observe(run), isSafe);
  if (isSafe(picture)) return picture;
  const heading = `${name} is not retired until two other replicas are ready and hold every root:`;
  throw new Stopped('REFUSED', obstaclesIn(picture), heading);
}

function readyHolders(picture: Picture): Serving[] {
  const newest = newestRoot(picture);
  return picture.replicas.filter(serves).filter((one) => one.isReady && holds(picture, one, newest));
}

/** The findings that explain why no machine may be retired now. */
function obstaclesIn(picture: Picture): Finding[] {
  const findings = judge(picture);
  const obstacles = about(findings, 'identity');
  if (readyHolders(picture).length >= 2) return obstacles;
  if (picture.replicas.length < 2)
    obstacles.push(finding('TOO_FEW_REPLICAS', '', `Add replicas to ${picture.fleet.path}.`));
  return [...obstacles, ...about(findings, 'reach', 'policy', 'roots', 'health')];
}

/** Saves the machine's audit log, or records that nobody can. @throws PersonMustAct if it may still be possible later */
async function saveLastLog(run: Run, machine: Machine, replica: Replica | null): Promise<void> {
  // A described machine without keys has lost its disk. An adopted one may instead be serving at another address.
  const isLogLost = replica === null || (lacksKeys(replica) && !replica.isAdopted);
  if (isLogLost) return noteUnsavedLog(machine);
  if (isAdministered(replica) && (await saveLogOf(run, replica)) !== null) return;
  const { name } = machine;
  throw new PersonMustAct(
    finding('LOG_NOT_SAVED', name, [
      `The audit log of ${name} cannot be saved: ${serves(replica) ? 'it does not serve its log' : replica.why}.`,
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

function removalStep(name: string, measurements: readonly string[]): PolicyStep {
  return {
    code: 'REMOVE_KMS',
    subject: name,
    order: `remove the KMS ${name}, with ${measurementsInWords(measurements)}`,
    onChain: [`revoke --mr-aggregated ${measurements.join(' --mr-aggregated ')}`],
    edit: (policy) => measurements.forEach((one) => revokeKms(policy, one)),
  };
}

/** A KMS that the policy refuses no longer learns the states of its roots. */
async function isStillAllowed(fleet: FleetFile, machine: Machine): Promise<boolean> {
  const replica = await look(fleet, machine);
  return isAdministered(replica) && replica.port.roots[0]?.state !== 'unknown';
}
