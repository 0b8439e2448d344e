import { readPrpcResponse } from '../../http/client/prpc-response.js';
import { callUrl } from '../call-url.js';
import { revokeKms } from '../policy/changes.js';
import { confirmLastBackup, saveLogOf } from './backup.js';
import { assertSound, canBackUp, isBackedUp, UPGRADE_FIRST } from './findings.js';
import { finish, newestHeld, provision, setupOf, spreadRoots } from './handover.js';
import { type Machine, measurementsOf, readMachines, recordAdopted, retireMachine } from './machines.js';
import { assertDeployed, describeAndList, outdatedReplicas } from './new-machines.js';
import {
  changePolicy,
  instructions,
  type PolicyStep,
  listedMeasurements,
  named,
  newestRegistered,
  policiesOf,
  registration,
} from './policy-steps.js';
import {
  isAdministered,
  isListed,
  look,
  lookAt,
  type Replica,
  serves,
  shownMeasurement,
  SLOW_CALL_MS,
} from './replicas.js';
import { lasting, PersonMustAct, refused, type Run } from './run.js';
import { adoptRoots, type Root, rootSchema, trustedRoots, trustRoot } from './trusted-roots.js';

const ADOPT = 'To adopt that fleet, name its verified CA certificate in root_ca';

/** `dstack fleet apply`. */
export async function apply(run: Run): Promise<readonly string[]> {
  const { fleet } = run;
  await adoptRoots(run);
  const first = trustedRoots(fleet)[0] ?? (await makeFirstRoot(run));
  if (first.attestation !== '' && trustedRoots(fleet).length === 1)
    await changePolicy(run, registration(fleet, 0, first));
  await adoptMachines(run);
  await describeAndList(run, fleet.replicas);
  const [found, leaving] = await Promise.all([lookAt(run, 'listed'), lookAt(run, 'leaving')]);
  await spreadRoots(run, found, [...found, ...leaving]);
  const replicas = await lookAt(run, 'listed');
  await confirmLastBackup(run, replicas.filter(isAdministered));
  assertDeployed(run, replicas);
  for (const machine of readMachines(fleet)) if (!isListed(fleet, machine)) await retire(run, machine);
  assertUpToDate(run);
  const sound = await assertSound(run);
  const needsBackup = fleet.config.backup !== null && !isBackedUp(sound);
  return [
    `The fleet matches ${fleet.path}. Applications reach it at ${sound.map(({ url }) => url).join(', ')}.`,
    ...(needsBackup
      ? [`Its root is in no stored backup: ${sound.some(canBackUp) ? 'run `dstack fleet backup`' : UPGRADE_FIRST}.`]
      : []),
  ];
}

/** Only this machine has no pin, so the others are described after it. */
async function makeFirstRoot(run: Run): Promise<Root> {
  const { fleet, say } = run;
  const machines = readMachines(fleet);
  const isInUse =
    fleet.replicas.some(({ isAdopted }) => isAdopted) ||
    machines.some(({ expectedRoot }) => expectedRoot !== null) ||
    policiesOf(fleet).some(({ general }) => general?.rootEpochs.length !== 0) ||
    listedMeasurements(fleet).some((listed) => !machines.flatMap(measurementsOf).includes(listed));
  if (isInUse)
    throw refused(`no second root is made, since the policy or the machines show that a KMS exists. ${ADOPT}`);
  const described = fleet.replicas.filter((entry) => machines.some(({ name }) => name === entry.name));
  await describeAndList(run, described.length > 0 ? described : fleet.replicas.slice(0, 1));
  const [replica] = await lookAt(run, 'listed');
  if (replica === undefined) throw new PersonMustAct(`Add a [[replica]] to ${fleet.path}.`);
  if (replica.state === 'down') assertDeployed(run, [replica]);
  const isWaiting = replica.state === 'onboarding';
  if (isWaiting && !(await setupOf(replica)).provisioned) {
    say(`Having ${replica.name} make the root keys.`);
    await provision(run, replica, 'Bootstrap', {});
  }
  const root = isWaiting ? await setupOf(replica) : await publishedRoot(replica);
  await trustRoot(run, 0, root, measurementsOf(replica));
  if (isWaiting) await finish(run, replica);
  return root;
}

/** A machine that restarts after its bootstrap serves at once. */
async function publishedRoot({ url }: Machine): Promise<Root> {
  const { body } = await callUrl(new URL('/prpc/GetMeta?json', url), {
    message: {},
    timeoutMs: SLOW_CALL_MS,
    maxAnswer: 2 ** 21,
  });
  const { data } = rootSchema.safeParse(readPrpcResponse(body).fields?.['bootstrap_info']);
  if (data === undefined) throw refused(`${url} has a root already, and no evidence of it. ${ADOPT}`);
  return data;
}

async function adoptMachines({ fleet, without, say }: Run): Promise<void> {
  const known = [...readMachines(fleet).map(({ name }) => name), ...without];
  for (const entry of fleet.replicas.filter(({ name, isAdopted }) => isAdopted && !known.includes(name))) {
    say(`Adopting ${entry.name}.`);
    await recordAdopted(fleet, entry, await shownMeasurement(fleet, entry.url));
  }
}

async function retire(run: Run, machine: Machine): Promise<void> {
  const { fleet, without, say } = run;
  const { name } = machine;
  const replica = without.includes(name) ? null : await look(fleet, machine);
  await assertKeptElsewhere(run, name, replica);
  const saveLog = async (): Promise<void> => {
    if (
      replica === null ||
      replica.state === 'onboarding' ||
      (isAdministered(replica) && (await saveLogOf(run, replica)))
    )
      return;
    throw new PersonMustAct(
      `The audit log of ${name} cannot be saved: ${serves(replica) ? 'it does not serve its log' : replica.why}.`,
      `To retire it all the same, keep its disk or a copy of its log, and repeat this command with --without ${name}.`,
    );
  };
  await saveLog();
  const others = [...readMachines(fleet).filter((one) => one.name !== name), ...(await lookAt(run, 'listed'))];
  const own = measurementsOf(replica ?? machine).filter((one) => !others.flatMap(measurementsOf).includes(one));
  const isOwn = own.length > 0;
  const removal: PolicyStep = {
    order: `remove the KMS ${name}, with ${named(own)}`,
    onChain: [`revoke --mr-aggregated ${own.join(' --mr-aggregated ')}`],
    edit: (policy) => own.forEach((one) => revokeKms(policy, one)),
  };
  if (isOwn) {
    const behind = async (): Promise<readonly string[]> => {
      const now = replica === null ? null : await look(fleet, machine);
      return now !== null && isAdministered(now) && now.port.roots.epochs[0]?.state !== 'unknown' ? [name] : [];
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

async function assertKeptElsewhere(run: Run, name: string, leaving: Replica | null): Promise<void> {
  const faults = await lasting(async () => {
    const staying = (await lookAt(run, 'listed')).filter(serves);
    const newest = Math.max(
      newestRegistered(run.fleet),
      ...[...staying, ...(leaving === null ? [] : [leaving])].filter(serves).map(newestHeld),
    );
    const holders = staying.filter((one) => one.isReady && newestHeld(one) >= newest);
    return holders.length >= 2
      ? []
      : [`${name} is not retired before two other replicas are ready and hold every root`];
  });
  if (faults.length > 0) throw refused(...faults);
}

function assertUpToDate(run: Run): void {
  const outdated = outdatedReplicas(run);
  if (outdated.size === 0) return;
  const current = run.fleet.replicas.filter(({ name }) => !outdated.has(name));
  throw new PersonMustAct(
    ...[...outdated].map(
      ([name, keys]) => `${name} was described with another ${keys.join(', ')}, and a machine cannot change.`,
    ),
    current.length < 2
      ? `Add new replicas to ${run.fleet.path}, and repeat this command.`
      : `Give all applications the addresses ${current.map(({ url }) => url).join(', ')}. Then remove the old replicas from ${run.fleet.path}, and repeat this command.`,
  );
}
