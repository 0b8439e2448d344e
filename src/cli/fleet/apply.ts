import { revokeKms } from '../policy/changes.js';
import { confirmLastBackup } from './backup.js';
import { demand, demandSound, SOUND, uncheckedIn } from './demand.js';
import { about, type Finding, finding, PersonMustAct, Stopped } from './finding.js';
import { finish, provision, setupOf, spreadRoots } from './handover.js';
import { judge } from './judge.js';
import { outdatedFindings } from './judge/machines.js';
import { holds, newestRoot } from './judge/roots.js';
import {
  type Machine,
  measurementsOf,
  noteAdminAddress,
  outdatedMachines,
  readMachines,
  recordAdopted,
  retireMachine,
} from './machines.js';
import { metaOf } from './main-port.js';
import { demandDeployed, describeAndList } from './new-machines.js';
import { observe, type Picture } from './picture.js';
import {
  changePolicy,
  instructions,
  type PolicyStep,
  listedMeasurements,
  named,
  policiesOf,
  registration,
} from './policy-steps.js';
import { isAdministered, isListed, lacksKeys, look, serves, shownMeasurement } from './replicas.js';
import { lasting, refused, type Run } from './run.js';
import { noteUnsavedLog, saveLogOf } from './saved-logs.js';
import { adoptRoots, type Root, rootOf, trustedRoots, trustRoot } from './trusted-roots.js';

const ADOPT =
  'To adopt that fleet, name its verified CA certificate in root_ca. If you have lost its folder, see `dstack fleet recover --help` instead';

/** `dstack fleet apply`. */
export async function apply(run: Run): Promise<readonly string[]> {
  const { fleet } = run;
  await adoptRoots(run);
  const first = trustedRoots(fleet)[0] ?? (await makeFirstRoot(run));
  if (first.attestation !== '' && trustedRoots(fleet).length === 1)
    await changePolicy(run, registration(fleet, 0, first));
  await adoptMachines(run);
  await describeAndList(run, fleet.replicas);
  const found = await demand(run, ['identity']);
  await spreadRoots(run, found.replicas, [...found.replicas, ...found.leaving]);
  const joined = await observe(run);
  await confirmLastBackup(run, joined.replicas.filter(isAdministered));
  // A machine that has booted since the first look has not been joined.
  await demandDeployed(run, joined, found.replicas);
  await retireAll(run);
  await demandUpToDate(run);
  const sound = await demandSound(run);
  return [
    `The fleet matches ${fleet.path}. Applications reach it at ${sound.replicas.map(({ url }) => url).join(', ')}.`,
    ...uncheckedIn(sound),
    ...about(judge(sound), 'upkeep', 'risk').map(
      ({ text, command }) => `Warning: ${text}${command ? `: run \`${command}\`` : ''}.`,
    ),
  ];
}

/** Only this machine has no pin, so the others are described after it. */
async function makeFirstRoot(run: Run): Promise<Root> {
  const { fleet, say } = run;
  const machines = readMachines(fleet);
  const isInUse =
    fleet.replicas.some(({ isAdopted }) => isAdopted) ||
    machines.some(({ expectedRoot }) => expectedRoot !== null) ||
    (await policiesOf(fleet)).some(({ general }) => general?.rootEpochs.length !== 0) ||
    (await listedMeasurements(fleet)).some((listed) => !machines.flatMap(measurementsOf).includes(listed));
  if (isInUse)
    throw refused(`no second root is made, since the policy or the machines show that a KMS exists. ${ADOPT}`);
  const described = fleet.replicas.filter((entry) => machines.some(({ name }) => name === entry.name));
  await describeAndList(run, described.length > 0 ? described : fleet.replicas.slice(0, 1));
  const picture = await observe(run);
  const [replica] = picture.replicas;
  if (replica === undefined)
    throw new PersonMustAct(finding('TOO_FEW_REPLICAS', '', `Add a [[replica]] to ${fleet.path}.`));
  if (replica.state === 'down') await demandDeployed(run, picture, [replica]);
  const isWaiting = replica.state === 'onboarding';
  if (isWaiting && (await setupOf(replica)) === null) {
    await demandDeployed(run, picture, [replica]);
    say(`Having ${replica.name} make the root keys.`);
    await provision(run, replica, null);
  }
  // A machine that restarts after its bootstrap serves at once.
  const published = isWaiting ? undefined : (await metaOf(replica.url, null)).bootstrapInfo;
  const root = isWaiting ? await setupOf(replica) : published && rootOf(published);
  if (!root) throw refused(`${replica.url} has a root already, and no evidence of it. ${ADOPT}`);
  await trustRoot(run, 0, root, measurementsOf(replica));
  if (isWaiting) await finish(run, replica);
  return root;
}

async function adoptMachines({ fleet, without, say }: Run): Promise<void> {
  const known = [...readMachines(fleet).map(({ name }) => name), ...without];
  for (const entry of fleet.replicas.filter(({ name, isAdopted }) => isAdopted && !known.includes(name))) {
    say(`Adopting ${entry.name}.`);
    await recordAdopted(fleet, entry, await shownMeasurement(fleet, entry));
  }
  for (const machine of readMachines(fleet).filter(({ isAdopted }) => isAdopted)) {
    const entry = fleet.replicas.find(
      ({ name, url, isAdopted }) => isAdopted && name === machine.name && url === machine.url,
    );
    if (entry !== undefined && entry.admin !== machine.admin) await noteAdminAddress(machine, entry.admin);
  }
}

/** A person who must send or change the policy does so once, for all machines. */
async function retireAll(run: Run): Promise<void> {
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
  const picture = await keptElsewhere(run, name);
  const replica = picture.leaving.find((one) => one.name === name) ?? null;
  const saveLog = async (): Promise<void> => {
    // Nothing ties a machine without keys to an adopted entry, whose own machine may serve at another address.
    if (replica === null || (lacksKeys(replica) && !replica.isAdopted)) return noteUnsavedLog(machine);
    if (isAdministered(replica) && (await saveLogOf(run, replica))) return;
    throw new PersonMustAct(
      finding('LOG_NOT_SAVED', name, [
        `The audit log of ${name} cannot be saved: ${serves(replica) ? 'it does not serve its log' : replica.why}.`,
        `To retire it all the same, keep its disk or a copy of its log, and repeat this command with --without ${name}.`,
      ]),
    );
  };
  await saveLog();
  const others = [...readMachines(fleet).filter((one) => one.name !== name), ...picture.replicas];
  const own = measurementsOf(replica ?? machine).filter((one) => !others.flatMap(measurementsOf).includes(one));
  const isOwn = own.length > 0;
  const removal: PolicyStep = {
    code: 'REMOVE_KMS',
    subject: name,
    order: `remove the KMS ${name}, with ${named(own)}`,
    onChain: [`revoke --mr-aggregated ${own.join(' --mr-aggregated ')}`],
    edit: (policy) => own.forEach((one) => revokeKms(policy, one)),
  };
  if (isOwn) {
    const behind = async (): Promise<readonly string[]> => {
      const now = replica === null ? null : await look(fleet, machine);
      return now !== null && isAdministered(now) && now.port.roots[0]?.state !== 'unknown' ? [name] : [];
    };
    await changePolicy(run, { ...removal, behind });
    // From here on it releases nothing, so this copy is complete.
    await saveLog();
  }
  if (!isOwn) say(`${name} has no measurement of its own, so it serves until you stop it.`);
  else if (fleet.policyFiles.length === 0 && replica?.state !== 'serving')
    for (const line of instructions(fleet, removal)) say(line);
  say(`Retiring ${name}. Shut its machine down.`);
  await retireMachine(fleet, machine);
}

async function keptElsewhere(run: Run, name: string): Promise<Picture> {
  const text = `${name} is not retired before two other replicas are ready and hold every root`;
  const observed = async () => {
    const picture = await observe(run);
    const [findings, newest] = [judge(picture), newestRoot(picture)];
    const holders = picture.replicas.filter(serves).filter((one) => one.isReady && holds(picture, one, newest));
    const few =
      picture.replicas.length < 2 ? [finding('TOO_FEW_REPLICAS', '', `Add replicas to ${run.fleet.path}.`)] : [];
    const causes = holders.length < 2 ? [...few, ...about(findings, 'reach', 'policy', 'roots', 'health')] : [];
    const faults = [...about(findings, 'identity'), ...causes];
    return { picture, faults, isKept: holders.length >= 2 && faults.length === 0 };
  };
  const { picture, faults, isKept } = await lasting(observed, (result) => result.isKept);
  if (!isKept) throw new Stopped('REFUSED', faults, `${text}:`);
  return picture;
}

async function demandUpToDate(run: Run): Promise<void> {
  const { fleet } = run;
  const outdated = outdatedMachines(fleet);
  const findings = [...outdatedFindings({ fleet, outdated })];
  if (findings.length === 0) return;
  if (findings[0]?.code === 'OUTDATED')
    throw new PersonMustAct(
      ...findings,
      finding('NOTE', '', `Add new replicas to ${fleet.path}, and repeat this command.`),
    );
  const successors = { ...run, without: [...run.without, ...outdated.keys()] };
  const { replicas } = await demand(successors, SOUND, 'the new replicas cannot take over yet:');
  const advice = `Give all applications the addresses ${replicas.map(({ url }) => url).join(', ')}. Then remove the old replicas from ${fleet.path}, and repeat this command.`;
  throw new PersonMustAct(...findings, finding('NOTE', '', advice));
}
