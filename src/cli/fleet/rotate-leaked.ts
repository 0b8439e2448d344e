// The thief can pose as every KMS under the leaked root. docs/design/fleet.md explains the order of these steps.
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { messageChain } from '../../lib/errors/base.js';
import { endStays, revokeKms, withdrawRoot } from '../policy/changes.js';
import { ensureBackup, saveLogOf } from './backup.js';
import { listsOf } from './chain-lists.js';
import { demandSound, uncheckedIn, wholeFleet, wholeFleetIn } from './demand.js';
import { about, type Finding, finding, PersonMustAct, Stopped } from './finding.js';
import type { FleetFile } from './fleet-file.js';
import { closeWindows, finish, provision, setupOf, sourceAmong, spreadRoots } from './handover.js';
import { judge } from './judge.js';
import { AFTER_LEAK, closeLeak, type Leak, leakFile, readLeak } from './leak-file.js';
import { demandOldMachine } from './leak-source.js';
import { measurementsOf, outdatedMachines, readMachines, retireMachine } from './machines.js';
import { assertDeployed, describeAndList } from './new-machines.js';
import { observe, withDetails } from './picture.js';
import {
  activationStep,
  allowedVersions,
  changePolicy,
  type PolicyStep,
  listedMeasurements,
  policiesOf,
  registration,
} from './policy-steps.js';
import { isAdministered, isListed, lookAt, type Replica, serves } from './replicas.js';
import { keep, keepJson, readKept, refused, type Run } from './run.js';
import { savedVersions } from './saved-logs.js';
import { discardTokenKeys, writeTokenKeys } from './token-keys.js';
import {
  caFile,
  currentCaFile,
  distrustPendingRoot,
  isSameRoot,
  newestServed,
  type Root,
  trustedRoots,
  trustRoot,
} from './trusted-roots.js';
import { discardToken } from './admin-tokens.js';

const UNREAD_POLICY =
  'This command cannot list your policy. Revoke every old KMS and every earlier version there yourself, on a chain with `dstack chain revoke`.';

/** `dstack fleet rotate --leaked`. */
export async function rotateAfterLeak(run: Run, activate: boolean): Promise<readonly string[]> {
  const { fleet } = run;
  const stale = readMachines(fleet).filter((one) => isListed(fleet, one));
  const isAllNew =
    fleet.replicas.length > 0 && !fleet.replicas.some(({ isAdopted }) => isAdopted) && stale.length === 0;
  let leak = isAllNew ? await begin(run) : readLeak(fleet);
  if (leak === null && activate && (await followsLeak(run))) return finishedBefore(run);
  const hasOldMachines = fleet.replicas.some(({ name, isAdopted }) => isAdopted || leak?.machines.includes(name));
  // Once the root is replaced, a call without --activate is about another leak.
  if (leak === null || hasOldMachines || (leak.machines.length === 0 && !activate))
    throw new PersonMustAct(
      finding('OLD_MACHINES_LISTED', '', [
        ...(fleet.config.identity.issuer === null
          ? []
          : [
              "First stop Vault and the clouds from trusting this KMS's tokens.",
              'If they may have cached its keys, change identity.issuer too.',
            ]),
        `Replace every [[replica]] in ${fleet.path} by one with a new name and new addresses. Leave the old machines running.`,
        ...(stale.length > 0 ? [`These exist already: ${stale.map(({ name }) => name).join(', ')}.`] : []),
        "Replace each holder's key that may have leaked, and the image if it caused the leak.",
        'Then repeat this command.',
        ...(leak?.machines.length === 0 ? ['To finish the steps after the last leak instead, add --activate.'] : []),
      ]),
    );
  if (leak.machines.length > 0) leak = await replaceRoot(run, leak, activate);
  return conclude(run, leak);
}

/** `dstack fleet rotate --leaked --revoke`. */
export async function revokeAfterLeak(run: Run): Promise<readonly string[]> {
  if (run.fleet.policyFiles.length === 0) throw refused('nothing was revoked.', UNREAD_POLICY);
  const leak = readLeak(run.fleet);
  if (leak === null && (await followsLeak(run))) return finishedBefore(run);
  if (leak === null || leak.machines.length > 0)
    throw new Stopped('REFUSED', [
      finding('LEAK_OPEN', '', 'the leaked root is not replaced yet: repeat this command without --revoke', AFTER_LEAK),
    ]);
  await changePolicy(run, {
    code: 'REVOKE_VERSIONS',
    subject: '',
    order: 'revoke every version that had the leaked keys',
    onChain: [],
    edit(policy) {
      for (const entry of policy.apps())
        for (const hash of leak.versions) policy.remove([...entry, 'composeHashes'], hash);
    },
  });
  return conclude(run, leak);
}

async function followsLeak(run: Run): Promise<boolean> {
  // The advice for a new replica would be to join it, which gives it the leaked root.
  const known = readMachines(run.fleet).map(({ name }) => name);
  if (run.fleet.replicas.some(({ name }) => !known.includes(name))) return false;
  return (await wholeFleet(run)).every(({ port, rootEpoch }) => port.roots[rootEpoch - 1]?.leaked);
}

async function finishedBefore(run: Run): Promise<readonly string[]> {
  await demandSound(run);
  return [
    run.fleet.policyFiles.length > 0
      ? 'The steps after the last leak are finished.'
      : `The leaked root is replaced. ${UNREAD_POLICY}`,
    'For another leak, run `dstack fleet rotate --leaked`.',
  ];
}

async function begin(run: Run): Promise<Leak> {
  const { fleet, say } = run;
  // The look notices an activation that no command has seen yet.
  await lookAt(run, 'leaving');
  const leaked = newestServed(fleet);
  const machines = readMachines(fleet).map(({ name }) => name);
  if (leaked < 0 || machines.length === 0)
    throw refused('no machine of this fleet is known here: adopt it first, with `dstack fleet apply`');
  if (policiesOf(fleet).some(({ general }) => general?.currentRootEpoch !== leaked))
    throw refused(`root epoch ${leaked} is the newest that was served: make it the current one in the policy first`);
  say(`Recording that the roots up to epoch ${leaked} have leaked.`);
  await distrustPendingRoot(fleet);
  await discardToken(fleet, leaked + 1);
  await discardTokenKeys(fleet);
  const leak = { rootEpoch: leaked + 1, machines, versions: allowedHashes(fleet) };
  await keepJson(leakFile(fleet), leak);
  return leak;
}

async function replaceRoot(run: Run, before: Leak, activate: boolean): Promise<Leak> {
  const { fleet, say } = run;
  const { rootEpoch } = before;
  const changed = new Set([...outdatedMachines(fleet).values()].flat());
  if (changed.size > 0)
    throw new PersonMustAct(
      finding('OLD_MACHINES_LISTED', '', [
        `The new machines were described with another ${[...changed].join(', ')}, and a machine cannot change.`,
        `Replace every [[replica]] in ${fleet.path} once more, and run \`dstack fleet rotate --leaked\`.`,
      ]),
    );
  const isMade = trustedRoots(fleet).length > rootEpoch;
  // Listing the new machines needs the policy in force, which no lost machine shows.
  if (!isMade && run.without.length === 0 && !readMachines(fleet).some((one) => isListed(fleet, one)))
    await demandOldMachine(run, before);
  await describeAndList(run, fleet.replicas, rootEpoch);
  const picture = await observe(run);
  const { replicas } = picture;
  assertDeployed(picture);
  const isActive =
    newestServed(fleet) >= rootEpoch ||
    policiesOf(fleet).some(({ general }) => general?.currentRootEpoch === rootEpoch);
  if (isActive && !replicas.some(serves)) throw new PersonMustAct(lostRoot(fleet, rootEpoch));
  // A version that is allowed from now on may pin the new root.
  if (!isMade) await noteVersions(fleet, allowedHashes(fleet));
  const root = (isActive ? trustedRoots(fleet)[rootEpoch] : undefined) ?? (await makeRoot(run, replicas, before));
  const text = [
    `Root epoch ${rootEpoch} is made and verified. From its activation on, the old KMSs serve nothing, and no dstack guest with the old pin boots.`,
    'Running guests keep their keys, so restart none before its data is copied out.',
    `Run \`${AFTER_LEAK} --activate\`.`,
  ];
  if (!isActive && !activate) throw new PersonMustAct(finding('NEXT_COMMAND', '', text, `${AFTER_LEAK} --activate`));
  const [policy] = fleet.policyFiles;
  if (!isActive && policy !== undefined) await keep(policyBeforeActivation(fleet), readKept(policy));
  await activation(run, rootEpoch, root);
  await spreadRoots(run, await lookAt(run, 'listed'));
  say(await ensureBackup(run));
  await rm(policyBeforeActivation(fleet), { force: true });
  await checkHandovers(run, rootEpoch);
  await retireOldMachines(run, rootEpoch);
  const rest = { ...(readLeak(fleet) ?? before), machines: [] };
  await keepJson(leakFile(fleet), rest);
  return rest;
}

async function noteVersions(fleet: FleetFile, versions: readonly string[]): Promise<void> {
  const leak = readLeak(fleet);
  if (leak !== null)
    await keepJson(leakFile(fleet), { ...leak, versions: [...new Set([...leak.versions, ...versions])] });
}

const policyBeforeActivation = (fleet: FleetFile): string => join(fleet.directory, 'leak-policy.json');

function lostRoot(fleet: FleetFile, epoch: number): Finding {
  const copy = fleet.policyFiles.length > 0 ? `, which is ${policyBeforeActivation(fleet)}` : '';
  return finding('NEW_ROOT_LOST', '', [
    `No new machine has root epoch ${epoch}. If a backup has it, restore that.`,
    `If it is lost, put back the policy from before the activation${copy}, and remove ${caFile(fleet, epoch)} if it exists.`,
    'Then repeat this command, which makes another root.',
  ]);
}

/** One new machine joins an old one, and creates the root in the same call. */
async function makeRoot(run: Run, replicas: readonly Replica[], leak: Leak): Promise<Root> {
  const { fleet, say } = run;
  const epoch = leak.rootEpoch;
  const [first, verified] = [trustedRoots(fleet)[0], trustedRoots(fleet)[epoch]];
  const serving = replicas.find(serves);
  if (serving !== undefined && verified !== undefined) return verified;
  const [maker] = replicas;
  if (maker === undefined) throw refused('no replica is left to ask');
  let root = serving === undefined ? await setupOf(maker) : null;
  // A backup may have been restored to it.
  const spoiled = serving ?? (root?.attestation === '' ? maker : undefined);
  if (spoiled !== undefined) {
    const text = `${spoiled.name} has keys, and no root of its own making was verified. Deploy it again on an empty disk, and repeat this command.`;
    throw new PersonMustAct(finding('SPOILED_DISK', spoiled.name, text));
  }
  if (root === null) await demandOldMachine(run, leak);
  // Only the old machines can tell whether a person has made a change.
  const thoseWith =
    (at: number, state: string): NonNullable<PolicyStep['behind']> =>
    async () =>
      (fleet.policyFiles.length > 0 ? [] : await lookAt(run, 'leaving'))
        .filter((one) => isAdministered(one) && one.port.roots[at]?.state === state)
        .map(({ name }) => name);
  if (first !== undefined && epoch === 1)
    await changePolicy(run, { ...registration(fleet, 0, first), behind: thoseWith(0, 'unregistered') });
  await changePolicy(run, {
    code: 'WITHDRAW_ROOT',
    subject: String(epoch),
    order: `withdraw the root that was prepared as epoch ${epoch} before the leak`,
    onChain: [`revoke --root-epoch ${epoch}`],
    edit: (policy) => withdrawRoot(policy, epoch),
    behind: thoseWith(epoch, 'registered'),
  });
  const old = await lookAt(run, 'leaving');
  await closeWindows(run, old);
  if (root === null) {
    const source = await sourceAmong(run, old);
    say(`Having ${maker.name} join ${source.name}, and create root epoch ${epoch}.`);
    await provision(run, maker, source, true);
    root = await setupOf(maker);
  }
  if (root === null) throw refused(`${maker.name} has lost its keys just now: repeat this command`);
  await trustRoot(run, epoch, root, measurementsOf(maker));
  await finish(run, maker);
  return root;
}

/** It is one edit, so that no old machine is ever listed beside the new root. */
async function activation(run: Run, epoch: number, root: Root): Promise<void> {
  const { fleet } = run;
  const kept = newMeasurements(fleet);
  const { options } = await listsOf(run, epoch);
  const steps = [registration(fleet, epoch, root, options), activationStep(fleet, epoch, options)];
  const old = readMachines(fleet).flatMap((machine) => measurementsOf(machine).filter((one) => !kept.has(one)));
  await changePolicy(run, {
    code: 'REPLACE_LEAKED_ROOT',
    subject: String(epoch),
    order: `remove every KMS but the new ones, end all stays, ${steps.map(({ order }) => order).join(', and ')}`,
    onChain: [`revoke --mr-aggregated ${old.join(' --mr-aggregated ')}`, ...steps.flatMap(({ onChain }) => onChain)],
    edit(policy) {
      const { kms, general } = policy.review().parts;
      for (const listed of kms?.mrAggregated ?? []) if (!kept.has(listed)) revokeKms(policy, listed);
      // A later stay is the operator's way to save data.
      if (general?.currentRootEpoch === epoch) return;
      endStays(policy);
      for (const { edit } of steps) edit(policy);
    },
    async behind() {
      const replicas = await lookAt(run, 'listed');
      return replicas.some((one) => isAdministered(one) && one.isReady) ? [] : replicas.map(({ name }) => name);
    },
  });
  // The request for the root was plain HTTP, so somebody could have changed it.
  for (const { name, port } of (await lookAt(run, 'listed')).filter(isAdministered))
    if (port.roots[epoch - 1]?.leaked !== true || !isSameRoot(port.roots[epoch], root))
      throw refused(
        `the root of ${name} does not mark the leak. Replace every replica in ${fleet.path} once more, with release 0.4 or later, and repeat this command`,
      );
}

async function checkHandovers(run: Run, epoch: number): Promise<void> {
  const expected = newMeasurements(run.fleet);
  const [known, strangers]: [string[], string[]] = [[], []];
  for (const replica of await wholeFleet(run)) {
    const isSaved = await saveLogOf(run, replica, ({ release, mrAggregated, peer }, logEpoch) => {
      if (release !== 'GetKmsKey') return;
      const name = logEpoch >= epoch ? expected.get(String(mrAggregated)) : undefined;
      if (name === undefined) strangers.push(`${replica.name} to ${String(mrAggregated)} at ${String(peer)}`);
      else known.push(`${replica.name} to ${name}`);
    });
    if (!isSaved) throw refused(`${replica.name} does not serve its audit log, so its handovers are unknown`);
  }
  if (strangers.length > 0)
    throw refused(
      `root keys went from ${strangers.join(', from ')}. Treat root epoch ${epoch} as leaked too, and begin again with new replicas`,
    );
  run.say(`The signed logs show ${known.length} handovers: ${known.join(', ') || 'none'}.`);
}

/** The thief may control these machines, so none of them can hold the procedure up. */
async function retireOldMachines(run: Run, epoch: number): Promise<void> {
  const { fleet, say } = run;
  const saved = new Set<string>();
  for (const replica of (await lookAt(run, 'leaving')).filter(isAdministered))
    if (await saveLogOf(run, replica).catch((error: unknown) => say(messageChain(error)))) saved.add(replica.name);
  // A version that was allowed after the new root was made has had the leaked keys only if a machine gave them out.
  const served = await savedVersions(fleet, ({ rootEpoch = 0 }) => Number(rootEpoch) < epoch);
  await noteVersions(
    fleet,
    allowedHashes(fleet).filter((hash) => served.has(hash)),
  );
  for (const hash of allowedHashes(fleet).filter((one) => !readLeak(fleet)?.versions.includes(one)))
    say(`Version ${hash} is newer than the new root, and stays allowed. Revoke it yourself unless it pins that root.`);
  for (const machine of readMachines(fleet).filter((one) => !isListed(fleet, one))) {
    const keepDisk = saved.has(machine.name) ? '' : ', and keep its disk: its audit log is not saved';
    say(`Retiring ${machine.name}. Shut its machine down${keepDisk}.`);
    await retireMachine(fleet, machine);
  }
}

async function conclude(run: Run, { rootEpoch, versions }: Leak): Promise<readonly string[]> {
  const { fleet } = run;
  const sound = await withDetails(await demandSound(run));
  const strangers = listedMeasurements(fleet).filter((one) => !newMeasurements(fleet).has(one));
  if (strangers.length > 0)
    throw refused(
      `the policy allows KMSs that are not in ${fleet.path}: remove ${strangers.join(', ')} with \`dstack policy revoke-kms\``,
    );
  const replicas = wholeFleetIn(sound);
  const tokens = await writeTokenKeys(run, replicas[0]);
  const done = [
    `Root epoch ${rootEpoch} is served at ${replicas.map(({ url }) => url).join(', ')}. Its certificate is ${currentCaFile(fleet)}.`,
    ...(tokens === null
      ? []
      : [`Take all published token keys down. Set the relying parties up again, with those in ${tokens.folder}.`]),
  ];
  const move =
    'Deploy the gateway and then each application with that pin and those addresses, on fresh disks and with new secrets.';
  const allowed = allowedVersions(fleet).filter(({ hash }) => versions.includes(hash));
  const stays = about(judge(sound), 'applications');
  const revoke = `${AFTER_LEAK} ${fleet.policyFiles.length > 0 ? '--revoke' : '--activate'}`;
  const steps = [
    ...new Set(allowed.map(({ appId, hash }) => `Version ${hash} of ${appId} had the leaked keys.`)),
    `When all data is out of the old guests, run \`${revoke}\`.`,
  ];
  if (allowed.length + stays.length > 0)
    throw new PersonMustAct(finding('NOTE', '', [...done, move]), ...stays, finding('NEXT_COMMAND', '', steps, revoke));
  done.push(await ensureBackup(run), ...uncheckedIn(sound));
  await closeLeak(fleet, versions);
  return fleet.policyFiles.length > 0
    ? [...done, 'No machine and no version from before the leak is allowed any more.']
    : [...done, move, UNREAD_POLICY];
}

/** The names of the listed machines, by measurement. */
function newMeasurements(fleet: FleetFile): ReadonlyMap<string, string> {
  const machines = readMachines(fleet).filter((one) => isListed(fleet, one));
  return new Map(machines.flatMap((machine) => measurementsOf(machine).map((one) => [one, machine.name])));
}

function allowedHashes(fleet: FleetFile): string[] {
  return [...new Set(allowedVersions(fleet).map(({ hash }) => hash))];
}
