// The machines on Google Cloud. The commands create them and set their firewall. A person keeps DNS, and deletes.
import { lookup } from 'node:dns/promises';
import { CommandError } from '../../../../lib/errors/command-error.ts';
import { kmsUrlsOf, serviceHosts } from '../../../shared/fleet-file/cloud-file.ts';
import type { Gcp } from '../../../shared/fleet-file/entries.ts';
import { hostOf } from '../../../shared/fleet-file/fleet-schema.ts';
import { type Code, finding, stoppedAt } from '../../finding.ts';
import { readApps } from '../../folder/apps.ts';
import {
  gcpImageHash,
  removeDeployments,
  saveCloudConfig,
  shipsOwnManifest,
  withDeployment,
} from '../../folder/cloud-project.ts';
import { hasMark, type Machine, readMachines, saveIdentity } from '../../folder/machines.ts';
import type { Wait } from '../../policy/policy.ts';
import { refused, type Run, warn } from '../../run.ts';
import { isDown, isInFleetFile, type Replica } from '../../state/replicas.ts';
import { measurementsOf } from '../machines.ts';
import type { Identity, Machines, Presence } from '../platform.ts';
import { describeOnGcp, imageFolderOf, KEY_CHARACTERS, keyVariablesOf } from './files.ts';
import { evidenceOf, identityIn } from './identity.ts';
import { addressOf, type Instance, type Place, Project, regionOf, TAGS } from './project.ts';
import { dstackCloud } from './tools.ts';

const BOOT_MS = 180_000;

interface Cloud {
  readonly run: Run;
  readonly gcp: Gcp;
  readonly project: Project;
}

const forYou = (code: Code, subject: string, first: string, ...more: readonly string[]): Wait => ({
  ...finding(code, subject, [`Waiting for you: ${first}`, ...more]),
  who: 'you',
});

export function googleCloud(run: Run, gcp: Gcp): Machines {
  const { fleet, say } = run;
  const project = new Project(gcp, say);
  const cloud = { run, gcp, project };
  return {
    async prepare() {
      const zone = fleet.replicas.find((one) => one.zone !== undefined)?.zone;
      if (zone === undefined) return;
      await project.prepare(regionOf(zone));
      // A killed deployment leaves the API keys in both places.
      const machines = [...readMachines(fleet), ...readMachines(fleet, 'retired')];
      await removeDeployments(fleet, machines);
      await project.removeUploads(machines);
    },
    async describe(entry, facts) {
      await demandUnusedName(cloud, entry);
      say(`Writing the deployment files of ${entry.name}.`);
      return describeOnGcp(fleet, gcp, entry, facts);
    },
    identify: (machine) => identify(cloud, machine),
    async presence(machine) {
      const instance = await project.instance(machine);
      return instance === undefined ? 'absent' : (await project.isOpen(instance)) ? 'open' : 'closed';
    },
    bringTo: (machine, wanted) => (wanted === 'absent' ? askToDelete(cloud, machine) : bringUp(cloud, machine, wanted)),
    namesToMove: (serving) => namesToMove(cloud, serving),
  };
}

/** The commands find a machine by its name, and ask a person to delete a retired one by it. */
async function demandUnusedName({ run: { fleet }, project }: Cloud, place: Place): Promise<void> {
  const { name } = place;
  const isOurs = readApps(fleet).has(name) || readMachines(fleet, 'retired').some((one) => one.name === name);
  if (isOurs || (await project.instance(place)) !== undefined)
    throw refused(
      `a machine of the project has or had the name ${name}. Give that [[replica]] a name that you have never used`,
    );
}

async function identify(cloud: Cloud, machine: Machine): Promise<Identity | Wait> {
  const { run } = cloud;
  const { name, measurement, device = null } = machine;
  const known = { measurements: measurementsOf(machine), device };
  if (measurement === null) run.say(`Verifying ${name}, once it has booted.`);
  const evidence = await evidenceOf(machine, measurement === null ? BOOT_MS : 0);
  if (evidence instanceof CommandError) {
    if (measurement === null) return askToLook(cloud, machine, evidence.message);
    warn(run, finding('NOT_CHECKED', name, `it is not known whether Google has moved ${name}: ${evidence.message}.`));
    return known;
  }
  const found = await identityIn(run.fleet, machine, evidence).catch((error: unknown) => {
    if (!(error instanceof CommandError) || error.code !== 'REFUSED') throw error;
    throw stoppedAt('OTHER_MACHINE', name, [
      `${name} is not verified, and so is not allowed: ${error.message}.`,
      `Check where ${hostOf(machine.url)} leads. If the cause is PCR 0, see "Google has changed its firmware" in docs/guides/cloud.md.`,
    ]);
  });
  if (measurement !== null && found.measurement !== measurement)
    throw stoppedAt(
      'OTHER_MACHINE',
      name,
      `${name} has another measurement than before. Replace its [[replica]] by one with a new name`,
    );
  if (found.device === device) return known;
  await saveIdentity(machine, found, evidence);
  run.say(
    measurement === null
      ? `Verified ${name}.`
      : `Verified ${name} on a new host. It gives no keys until that host is allowed.`,
  );
  return { measurements: [found.measurement], device: found.device };
}

async function bringUp(cloud: Cloud, machine: Machine | Replica, wanted: Presence): Promise<Wait | null> {
  const { project } = cloud;
  const { name, url } = machine;
  const instance = (await project.instance(machine)) ?? (await deploy(cloud, machine));
  const zone = `--zone=${instance.zone}`;
  if (instance.status === 'TERMINATED')
    return forYou(
      'DOWN',
      name,
      `start ${name} with \`${project.command('compute', 'instances', 'start', name, zone)}\`.`,
    );
  const address = addressOf(instance);
  if (address === undefined) return askToLook(cloud, machine, `it is ${instance.status}, and has no public address`);
  if ((await project.reservationOf(instance)) === undefined) {
    const [reservation, region] = [`${name}-${address.replaceAll('.', '-')}`, `--region=${regionOf(instance.zone)}`];
    await project.change('compute', 'addresses', 'create', reservation, `--addresses=${address}`, region);
  }
  await setOpen(cloud, instance, wanted === 'open');
  if (!(await leadsTo(hostOf(url), [address])))
    return forYou('NAME_NOT_POINTED', name, `point ${hostOf(url)} at ${address}.`);
  return isDown(machine) ? askToLook(cloud, machine, machine.why) : null;
}

async function setOpen({ project }: Cloud, instance: Instance, isWanted: boolean): Promise<void> {
  if ((await project.isOpen(instance)) === isWanted) return;
  const { name, zone } = instance;
  await project.change(
    'compute',
    'instances',
    isWanted ? 'add-tags' : 'remove-tags',
    name,
    `--zone=${zone}`,
    `--tags=${TAGS.open}`,
  );
  const changed = await project.instance(instance);
  if (changed === undefined || (await project.isOpen(changed)) !== isWanted)
    throw refused(
      `the main port of ${name} is still ${isWanted ? 'closed' : 'open to everybody'}, because of a firewall rule that this command has not made. Correct that rule, and repeat this command`,
    );
}

/** Never with `--delete`, which would delete a disk with the root keys. */
async function deploy({ run, project }: Cloud, machine: Machine): Promise<Instance> {
  const { fleet, say } = run;
  const { name } = machine;
  const imageFolder = imageFolderOf(fleet, name);
  if (!machine.hasSafeDefaults || gcpImageHash(imageFolder) !== machine.osImage)
    throw refused(
      `the machine ${name} does not exist, and was described for another OS image than machine.os_image. Replace its [[replica]] by one with a new name, and repeat this command with --without ${name}`,
    );
  const secrets = Object.fromEntries(keyVariablesOf(fleet).map((variable) => [variable, apiKeyIn(variable)]));
  await withDeployment(fleet, machine, secrets, async (folder) => {
    await saveCloudConfig(folder, imageFolder, kmsUrlsOf(fleet));
    await dstackCloud(folder, 'prepare');
    if (!shipsOwnManifest(folder))
      throw refused(
        `this dstack-cloud would deploy other files than those of ${name}. Install the one that docs/guides/cloud.md pins`,
      );
    say(`Deploying ${name}${hasMark(machine, 'set-up') ? ' again, with an empty disk' : ''}.`);
    const [deployment] = await Promise.allSettled([dstackCloud(folder, 'deploy')]);
    project.forget();
    // A deployment that has failed may have uploaded the keys too. Its error comes first.
    const [removal] = await Promise.allSettled([project.removeUploads([machine])]);
    for (const step of [deployment, removal]) if (step.status === 'rejected') throw step.reason;
  });
  const instance = await project.instance(machine);
  if (instance === undefined) throw refused(`dstack-cloud has succeeded, but the project has no machine ${name}`);
  say(`Deployed ${name}.`);
  return instance;
}

function apiKeyIn(variable: string): string {
  const key = process.env[variable] ?? '';
  if (new RegExp(`^[${KEY_CHARACTERS}]+$`).test(key)) return key;
  throw new CommandError(
    'USAGE',
    `set ${variable} to the provider's API key, which can have only letters, digits and _~=.+/-`,
  );
}

function askToLook({ run: { fleet }, project }: Cloud, { name, zone }: Machine, why: string): Wait {
  const logs = project.command(
    'compute',
    'instances',
    'get-serial-port-output',
    name,
    `--zone=${zone ?? '<its zone>'}`,
  );
  return forYou(
    'DOWN',
    name,
    `${name} does not answer: ${why}.`,
    `If it has just started, wait a minute. Otherwise check that gcp.allow_from in ${fleet.path} has your address, and read \`${logs}\`.`,
    'If that says "failed to unseal from TPM", see "Google has changed its firmware" in docs/guides/cloud.md.',
  );
}

async function askToDelete({ run: { fleet }, project }: Cloud, machine: Machine): Promise<Wait | null> {
  const { name, url } = machine;
  const instance = await project.instance(machine);
  if (instance === undefined) return null;
  const reservation = await project.reservationOf(instance);
  const commands = [
    ['compute', 'instances', 'delete', name, `--zone=${instance.zone}`],
    ...(reservation === undefined
      ? []
      : [['compute', 'addresses', 'delete', reservation, `--region=${regionOf(instance.zone)}`]]),
    // This has the providers' API keys.
    ['compute', 'images', 'delete', `${name}-shared`],
  ];
  const lines = commands.map((words) => `  ${project.command(...words)}`);
  return forYou(
    'NOT_DELETED',
    name,
    `remove the name ${hostOf(url)}, and delete the ${isInFleetFile(fleet, machine) ? 'keyless' : 'retired'} machine ${name}:`,
    ...lines,
  );
}

/** Each name is to lead to a machine of its own, so that one machine's outage leaves applications the other. */
async function namesToMove({ gcp, project }: Cloud, serving: readonly Machine[]): Promise<Wait | null> {
  const found = await Promise.all(
    serving.map(async (one) => ({ name: one.name, address: addressOf(await project.instance(one)) })),
  );
  const free = found.flatMap(({ name, address }) => (address === undefined ? [] : [{ name, address }]));
  const all = [...free];
  const unmoved: string[] = [];
  for (const host of serviceHosts(gcp)) {
    const candidates = free.length > 0 ? free : all;
    const shown = await addressesOf(host);
    const isOurs = shown.every((address) => all.some((one) => one.address === address));
    const at = candidates.findIndex(({ address }) => shown.includes(address));
    if (at < 0 || !isOurs) unmoved.push(host);
    else if (candidates === free) free.splice(at, 1);
  }
  if (unmoved.length === 0 || all.length === 0) return null;
  const moves = unmoved.map((host, index) => {
    const target = free[index] ?? all[0];
    return `${host} at ${target?.address}, which is ${target?.name}`;
  });
  return forYou('NAME_NOT_POINTED', '', `point ${moves.join(', and ')}.`);
}

async function addressesOf(host: string): Promise<string[]> {
  const found = await lookup(host, { all: true, family: 4 }).catch(() => []);
  return found.map(({ address }) => address);
}

async function leadsTo(host: string, addresses: readonly string[]): Promise<boolean> {
  const shown = await addressesOf(host);
  return shown.length > 0 && shown.every((address) => addresses.includes(address));
}
