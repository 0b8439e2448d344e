// `dstack fleet apply`. To describe a machine is to write its files and compute its measurement. To adopt a machine or
// a root is to take over one that was made without these commands.
import { confirmLastBackup } from './backup/backup.js';
import { demand, demandWorkingFleet, whatWasNotChecked, WORKING_FLEET_FACTS } from './state/demand.js';
import { about, finding, PersonMustAct, stoppedAt } from './finding.js';
import type { FleetFile } from '../shared/fleet-file/fleet-file.js';
import { type Machine, noteAdminAddress, readMachines } from './folder/machines.js';
import { recordsOf } from '../shared/fleet-folder/records.js';
import { newestServed, type Root, trustedRoots } from '../shared/fleet-folder/roots.js';
import { finishSetup, provision, rootInSetupOf, spreadRoots } from './machines/handover.js';
import { judge } from './judge/judge.js';
import { outdatedFindings } from './judge/machines.js';
import { pinFindings } from './judge/pins.js';
import { unrecordedLeakWarning } from './leak/leak-advice.js';
import { look, shownMeasurement } from './state/look.js';
import {
  adoptedMachine,
  changedUrlAdvice,
  measurementsOf,
  outdatedMachines,
  recordAdopted,
} from './machines/machines.js';
import { firstRegistration } from './machines/allowance.js';
import { metaOf } from './state/main-port.js';
import { demandDeployed, describeAndList } from './machines/new-machines.js';
import { observe, type Picture } from './state/picture.js';
import { isOnChain } from './policy/by-hand.js';
import { changePolicy, readPolicy } from './policy/change-policy.js';
import { measurementsIn } from './policy/policy.js';
import { demandReadablePart, policyOf } from './policy/store-contents.js';
import { answersOnAdminPort, type Replica, serves } from './state/replicas.js';
import { demandNoLockout } from './machines/replacement.js';
import { retireUnlisted } from './machines/retire.js';
import { refused, type Run, warn } from './run.js';
import { adoptRoots, rootOf, trustRootInSetup } from './state/trusted-roots.js';

const ADOPT =
  'To adopt that fleet, name its verified CA certificate in root_ca of the fleet file, as "Adopt a fleet" in docs/guides/run-a-kms.md shows. If you have lost the folder of that fleet, see `dstack fleet recover --help` instead';

/**
 * Makes the fleet match fleet.toml: it makes or adopts the first root, describes the new machines, gets every replica
 * its roots, and retires the machines that the file no longer lists. Returns the closing sentences.
 */
export async function apply(run: Run): Promise<readonly string[]> {
  const { fleet } = run;
  const leakWarning = unrecordedLeakWarning(fleet);
  if (leakWarning !== null) run.say(leakWarning);
  warnOfChangedPins(run);
  await adoptRoots(run);
  if (trustedRoots(fleet).length === 0) await makeFirstRoot(run);
  // A chain gets it in one change with the next machines.
  const registration = isOnChain(fleet) ? null : firstRegistration(fleet);
  if (registration !== null) await changePolicy(run, registration);
  await adoptMachines(run);
  await updateAdminAddresses(fleet);
  await demandNoLockout(run);
  await describeAndList(run, fleet.replicas);
  const beforeJoins = await demand(run, ['identity']);
  await spreadRoots(run, beforeJoins.replicas, [...beforeJoins.replicas, ...beforeJoins.leaving]);
  const afterJoins = await observe(run);
  await confirmLastBackup(run, afterJoins.replicas.filter(answersOnAdminPort));
  // This takes the replicas' states from before the joins, since a machine that has booted only since then has not been
  // joined.
  await demandDeployed(run, afterJoins, beforeJoins.replicas);
  await retireUnlisted(run);
  await demandNoOutdatedMachine(run);
  const picture = await demandWorkingFleet(run);
  return [
    `The fleet matches ${fleet.path}. Applications reach it at ${picture.replicas.map(({ url }) => url).join(', ')}.`,
    ...whatWasNotChecked(picture),
    ...about(judge(picture), 'upkeep', 'risk').map(
      ({ text, command }) => `Warning: ${text}${command ? `. Run \`${command}\`` : ''}.`,
    ),
  ];
}

/** Comes before any machine is described, since after a theft the new machines must come from the steps after a leak. */
function warnOfChangedPins(run: Run): void {
  const { fleet } = run;
  const { leak, firstSafeEpoch } = recordsOf(fleet);
  const findings = pinFindings({
    fleet,
    machines: readMachines(fleet),
    retired: readMachines(fleet, 'retired'),
    roots: trustedRoots(fleet),
    newestServed: newestServed(fleet),
    firstSafeEpoch,
    leak,
  });
  for (const found of findings) if (found.code === 'PINS_CHANGED') warn(run, found);
}

/** Has the first machine make the first root. The other machines pin that root, so they can only be described afterwards. */
async function makeFirstRoot(run: Run): Promise<void> {
  const { fleet, say } = run;
  if (await hasSignsOfKms(run))
    throw refused(
      `no second root is made, since the policy or the machines show that a KMS exists. ${ADOPT}.`,
      `If the policy only lists the machine of an earlier attempt that made no root keys, have the host delete that VM, and remove its measurement with \`dstack ${isOnChain(fleet) ? 'chain revoke' : 'policy revoke-kms'}\`.`,
    );
  await demandNoApplication(fleet);
  const { picture, replica } = await describeFirstMachine(run);
  if (replica.state === 'down') await demandDeployed(run, picture, [replica]);
  const isInSetup = replica.state === 'onboarding';
  if (isInSetup && (await rootInSetupOf(replica)) === null) {
    await demandDeployed(run, picture, [replica]);
    say(`Having ${replica.name} make the root keys.`);
    await provision(run, replica, null);
  }
  // A machine that has restarted since it made the keys has left its setup, and shows its root on its main port
  // instead.
  const root = isInSetup ? await rootInSetupOf(replica) : await publishedRootOf(replica);
  if (root === null)
    throw refused(`${replica.url} has a root already, and shows no evidence of how that root was made. ${ADOPT}`);
  await trustRootInSetup(run, 0, root, replica);
  if (isInSetup) await finishSetup(run, replica);
}

/**
 * True if fleet.toml, the machines or the policy show a KMS that has root keys already.
 * @throws CommandError REFUSED if the policy's list of roots cannot be read
 */
async function hasSignsOfKms(run: Run): Promise<boolean> {
  const { fleet } = run;
  const machines = readMachines(fleet);
  if (fleet.replicas.some(({ isAdopted }) => isAdopted)) return true;
  if (machines.some(({ expectedRoot }) => expectedRoot !== null)) return true;
  await demandReadablePart(
    fleet,
    'general',
    'no root is made, since the policy has a mistake and so does not show whether a KMS exists. Correct the policy, and repeat this command:',
  );
  const view = await readPolicy(run, true);
  if (view?.roots?.keys.length) return true;
  const ownMeasurements = machines.flatMap(measurementsOf);
  return measurementsIn(view).some((listed) => !ownMeasurements.includes(listed));
}

/** The first machine would refuse to make a root then, so the operator is told before it is deployed. */
async function demandNoApplication(fleet: FleetFile): Promise<void> {
  if (readMachines(fleet).length === 0 && (await policyOf(fleet))?.apps?.size)
    throw refused(
      `no root is made, since the policy has an application, to which a second root would give other keys. ${ADOPT}.`,
      'If there never was a root, take the applications out of the policy, and allow them once this command has made one.',
    );
}

/**
 * Describes the machine that is to make the first root, adds it to the policy, and returns its state. That is the
 * machine which an earlier run has described, or else the first entry of fleet.toml.
 */
async function describeFirstMachine(run: Run): Promise<{ picture: Picture; replica: Replica }> {
  const { fleet } = run;
  const machines = readMachines(fleet);
  const described = fleet.replicas.filter((entry) => machines.some(({ name }) => name === entry.name));
  await describeAndList(run, described.length > 0 ? described : fleet.replicas.slice(0, 1));
  const picture = await observe(run);
  const [replica] = picture.replicas;
  if (replica === undefined)
    throw new PersonMustAct(finding('TOO_FEW_REPLICAS', '', `Add a [[replica]] to ${fleet.path}.`));
  return { picture, replica };
}

/**
 * The root, with its evidence, that a serving KMS says it has made at its bootstrap; null if it names none. The caller
 * must verify it.
 */
async function publishedRootOf({ url }: Replica): Promise<Root | null> {
  const { bootstrapInfo } = await metaOf(url, null);
  return bootstrapInfo === undefined ? null : rootOf(bootstrapInfo);
}

/** Writes a record for each entry with `adopted = true` that has none yet. */
async function adoptMachines({ fleet, without, say }: Run): Promise<void> {
  const skipped = [...readMachines(fleet).map(({ name }) => name), ...without];
  for (const entry of fleet.replicas.filter(({ name, isAdopted }) => isAdopted && !skipped.includes(name))) {
    say(`Adopting ${entry.name}.`);
    const measurement = await shownMeasurement(fleet, entry);
    await demandOneMachine(fleet, adoptedMachine(fleet, entry, measurement));
    await recordAdopted(fleet, entry, measurement);
  }
}

/**
 * Checks that the two addresses of an entry do not lead to different machines. After a wrong url, its record would have
 * the measurement of another KMS, and retiring the entry would remove that KMS from the policy.
 */
async function demandOneMachine(fleet: FleetFile, machine: Machine): Promise<void> {
  const { name, url, admin } = machine;
  const replica = await look(fleet, machine);
  if (serves(replica) || replica.code !== 'OTHER_MACHINE') return;
  const text = `${name} is not adopted, since ${admin} is not the admin port of the KMS at ${url}. Correct the wrong address in ${fleet.path}, and repeat this command`;
  throw stoppedAt('OTHER_MACHINE', name, text);
}

/**
 * Copies a changed admin address from fleet.toml into the record of an adopted machine, provided that its name and url
 * are unchanged.
 */
async function updateAdminAddresses(fleet: FleetFile): Promise<void> {
  for (const machine of readMachines(fleet).filter(({ isAdopted }) => isAdopted)) {
    const entry = fleet.replicas.find(
      ({ name, url, isAdopted }) => isAdopted && name === machine.name && url === machine.url,
    );
    if (entry !== undefined && entry.admin !== machine.admin) await noteAdminAddress(machine, entry.admin);
  }
}

/**
 * Checks that no machine is outdated, which it is if its values in fleet.toml have changed since it was described. A
 * machine cannot change, so it must be replaced. An adopted one with another url must be adopted again instead.
 * @throws PersonMustAct first to add its successors, and then, once those work, to remove it
 */
async function demandNoOutdatedMachine(run: Run): Promise<void> {
  const { fleet } = run;
  const outdated = outdatedMachines(fleet);
  const findings = [...outdatedFindings(fleet, outdated)];
  if (findings.length === 0) return;
  const toAdoptAgain = findings.flatMap((found) => {
    const machine = readMachines(fleet).find(({ name }) => name === found.subject);
    const text = machine && changedUrlAdvice(machine, outdated.get(machine.name) ?? []);
    return text ? [{ ...found, text }] : [];
  });
  if (toAdoptAgain.length > 0) throw new PersonMustAct(...toAdoptAgain);
  if (findings[0]?.code === 'OUTDATED')
    throw new PersonMustAct(
      ...findings,
      finding('NOTE', '', `Add new replicas to ${fleet.path}, and repeat this command.`),
    );
  const withoutOutdated = { ...run, without: [...run.without, ...outdated.keys()] };
  const { replicas } = await demand(withoutOutdated, WORKING_FLEET_FACTS, 'the new replicas cannot take over yet:');
  const advice = `Give all applications the addresses ${replicas.map(({ url }) => url).join(', ')}. Then remove the old replicas from ${fleet.path}, and repeat this command.`;
  throw new PersonMustAct(...findings, finding('NOTE', '', advice));
}
