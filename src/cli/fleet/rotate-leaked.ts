// The thief can pose as every KMS under the leaked root. docs/design/fleet.md explains the order of these steps.
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { revokeLeakedVersions } from '../policy/changes.js';
import { ensureBackup } from './backup.js';
import { demandSound, uncheckedIn, wholeFleet, wholeFleetIn } from './demand.js';
import { about, type Finding, finding, PersonMustAct, stoppedAt } from './finding.js';
import type { FleetFile } from './fleet-file.js';
import { spreadRoots } from './handover.js';
import { judge } from './judge.js';
import { AFTER_LEAK, closeLeak, type Leak, leakFile, noteVersions, readLeak, uncheckedLeaks } from './leak-file.js';
import { checkHandovers, retireOldMachines } from './leak-logs.js';
import { activateAfterLeak, makeRoot } from './leak-root.js';
import { demandOldMachine } from './leak-source.js';
import { outdatedMachines, readMachines } from './machines.js';
import { demandDeployed, describeAndList } from './new-machines.js';
import { leakedVersions } from './past-leaks.js';
import { observe, withDetails } from './picture.js';
import {
  allowedHashes,
  allowedVersions,
  changePolicy,
  listedMeasurements,
  policiesOf,
  policyCopy,
} from './policy-steps.js';
import { isListed, listedMachines, lookAt, serves } from './replicas.js';
import { keep, keepJson, refused, type Run } from './run.js';
import { discardTokenKeys, writeTokenKeys } from './token-keys.js';
import { caFile, currentCaFile, distrustPendingRoot, newestServed, trustedRoots } from './trusted-roots.js';
import { discardTokens } from './admin-tokens.js';

const STOLEN_POLICY_ACCESS =
  "If the thief may have the key of the policy service's CA or a login that edits the policy, replace those first. The new machines cannot change their pins.";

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
        ...(fleet.config.authApi.type === 'webhook' ? [STOLEN_POLICY_ACCESS] : []),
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
  if (leak === null && (await followsLeak(run))) {
    await revokeVersions(run, []);
    return finishedBefore(run);
  }
  if (leak === null || leak.machines.length > 0) {
    const text = 'the leaked root is not replaced yet: repeat this command without --revoke';
    throw stoppedAt('LEAK_OPEN', '', text, AFTER_LEAK);
  }
  await revokeVersions(run, leak.versions);
  return conclude(run, leak);
}

/** The policy also lists them, so that no editor allows one again. A policy with a revision has no reader that refuses the list. */
function revokeVersions(run: Run, versions: readonly string[]): Promise<void> {
  const { directory, version } = run.fleet;
  const all = [...leakedVersions({ directory }), ...versions];
  return changePolicy(run, {
    code: 'REVOKE_VERSIONS',
    subject: '',
    order: 'revoke every version that had the leaked keys',
    onChain: [],
    edit: (policy) => revokeLeakedVersions(policy, all, version > 1 || policy.number > 0),
  });
}

async function followsLeak(run: Run): Promise<boolean> {
  // The advice for a new replica would be to join it, which gives it the leaked root.
  const known = readMachines(run.fleet).map(({ name }) => name);
  if (run.fleet.replicas.some(({ name }) => !known.includes(name))) return false;
  return (await wholeFleet(run)).every(({ port, rootEpoch }) => port.roots[rootEpoch - 1]?.leaked);
}

async function finishedBefore(run: Run): Promise<readonly string[]> {
  const picture = await withDetails(await demandSound(run));
  const unmoved = judge(picture).filter(({ code }) => code === 'VERSION_ON_LEAKED_ROOT');
  if (unmoved.length > 0) throw new PersonMustAct(...unmoved);
  return [
    run.fleet.policyFiles.length > 0
      ? 'The steps after the last leak are finished.'
      : `The leaked root is replaced. ${UNREAD_POLICY}`,
    ...uncheckedIn(picture),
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
  if ((await policiesOf(fleet)).some(({ general }) => general?.currentRootEpoch !== leaked))
    throw refused(
      `the leak is not recorded yet, since root epoch ${leaked} is the newest that was served. Make it the current one in the policy first, with \`dstack policy activate-root --root-epoch ${leaked} --policy <file>\`. Then repeat this command`,
    );
  say(`Recording that the roots up to epoch ${leaked} have leaked.`);
  if (fleet.config.backup !== null)
    say(
      `The holders in ${fleet.path} can open the new root's backup. If a holder's key may have leaked, replace it there before you deploy, and repeat this command.`,
    );
  await distrustPendingRoot(fleet);
  await discardTokens(fleet, leaked + 1);
  await discardTokenKeys(fleet);
  const leak = { rootEpoch: leaked + 1, machines, versions: await allowedHashes(fleet) };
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
  await demandDeployed(run, picture);
  const isActive =
    newestServed(fleet) >= rootEpoch ||
    (await policiesOf(fleet)).some(({ general }) => general?.currentRootEpoch === rootEpoch);
  if (isActive && !replicas.some(serves)) throw new PersonMustAct(lostRoot(fleet, rootEpoch));
  // A version that is allowed from now on may pin the new root.
  if (!isMade) await noteVersions(fleet, await allowedHashes(fleet));
  const root = (isActive ? trustedRoots(fleet)[rootEpoch] : undefined) ?? (await makeRoot(run, replicas, before));
  const text = [
    `Root epoch ${rootEpoch} is made and verified. From its activation on, the old KMSs serve nothing, and no dstack guest with the old pin boots.`,
    `Until then, ${currentCaFile(fleet)} is the leaked root. The new pin is --root-ca ${root.ca_pubkey}.`,
    'Running guests keep their keys, so restart none before its data is copied out.',
    `Run \`${AFTER_LEAK} --activate\`.`,
  ];
  if (!isActive && !activate) throw new PersonMustAct(finding('NEXT_COMMAND', '', text, `${AFTER_LEAK} --activate`));
  const policy = isActive ? null : await policyCopy(fleet);
  if (policy !== null) await keep(policyBeforeActivation(fleet), policy);
  await activateAfterLeak(run, rootEpoch, root);
  await spreadRoots(run, await lookAt(run, 'listed'));
  say(await ensureBackup(run));
  await rm(policyBeforeActivation(fleet), { force: true });
  await checkHandovers(run, rootEpoch);
  await retireOldMachines(run, rootEpoch);
  const rest = { ...(readLeak(fleet) ?? before), machines: [] };
  await keepJson(leakFile(fleet), rest);
  return rest;
}

const policyBeforeActivation = (fleet: FleetFile): string => join(fleet.directory, 'leak-policy.json');

function lostRoot(fleet: FleetFile, epoch: number): Finding {
  const copy = fleet.policyFiles.length > 0 ? `, which is ${policyBeforeActivation(fleet)}` : '';
  return finding('NEW_ROOT_LOST', '', [
    `No new machine has root epoch ${epoch}. If a backup has it, restore that.`,
    `If it is lost, put back the policy from before the activation${copy}. Repeat every later revocation in it, and put it in force.`,
    'A policy with a revision first needs `dstack policy renumber --after`, and a database `dstack policy import --replace`.',
    `Remove ${caFile(fleet, epoch)} if it exists.`,
    'Then repeat this command, which makes another root.',
  ]);
}

async function conclude(run: Run, { rootEpoch, versions }: Leak): Promise<readonly string[]> {
  const { fleet } = run;
  const sound = await withDetails(await demandSound(run));
  const strangers = (await listedMeasurements(fleet)).filter((one) => !listedMachines(fleet).has(one));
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
    ...uncheckedIn(sound),
  ];
  const move =
    'Deploy the gateway and then each application with that pin and those addresses, on fresh disks and with new secrets.';
  const leaked = new Set(versions);
  const allowed = (await allowedVersions(fleet)).filter(({ hash }) => leaked.has(hash));
  const stays = about(judge(sound), 'applications');
  const revoke = `${AFTER_LEAK} ${fleet.policyFiles.length > 0 ? '--revoke' : '--activate'}`;
  const steps = [
    ...new Set(allowed.map(({ appId, hash }) => `Version ${hash} of ${appId} had the leaked keys.`)),
    `When all data is out of the old guests, run \`${revoke}\`.`,
  ];
  if (allowed.length + stays.length > 0)
    throw new PersonMustAct(finding('NOTE', '', [...done, move]), ...stays, finding('NEXT_COMMAND', '', steps, revoke));
  done.push(await ensureBackup(run));
  await closeLeak(fleet, versions);
  if (fleet.policyFiles.length === 0) return [...done, move, UNREAD_POLICY];
  return uncheckedLeaks(fleet).length > 0
    ? [...done, 'The known versions are revoked, but audit records were missing: run `dstack fleet status`.']
    : [...done, 'No machine and no version from before the leak is allowed any more.'];
}
