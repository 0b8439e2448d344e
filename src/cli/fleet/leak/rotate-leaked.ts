// The steps after the leak of a root. The thief can pose as every KMS under the leaked root, so new machines replace
// all old ones. leak.json names the old machines until they are retired. docs/design/fleet.md explains the order of
// these steps.
import { readPast } from '../../policy/past.ts';
import { ensureBackup } from '../backup/backup.ts';
import { demandWorkingFleet, whatWasNotChecked, wholeFleet, wholeFleetIn } from '../state/demand.ts';
import { about, finding, PersonMustAct, POLICY, stoppedAt } from '../finding.ts';
import { readMachines } from '../folder/machines.ts';
import {
  closeLeak,
  discardTokenKeys,
  type Leak,
  recordsOf,
  saveLeak,
  saveLeakReport,
} from '../../shared/fleet-folder/records.ts';
import { distrustPendingRoot, newestServed } from '../../shared/fleet-folder/roots.ts';
import { deploymentsUnder } from '../apps/allow.ts';
import { removalsBeforeRoot } from '../apps/requests.ts';
import { type ChangeRecord, readChanges } from '../folder/changes.ts';
import { judge } from '../judge/judge.ts';
import {
  askForNewestFolder,
  askForNewMachines,
  askToMoveApplications,
  askToRemoveEntries,
  closingWords,
  newRootSummaryLines,
  SEAL_NOTHING,
  MOVE_APPLICATIONS,
  UNREAD_POLICY,
} from './leak-advice.ts';
import { demandStandInPossible } from './leak-source.ts';
import { lookAt } from '../state/look.ts';
import { converge } from '../planner/converge.ts';
import { ROOT_RULES } from '../planner/root-rules.ts';
import { RULES } from '../planner/rules.ts';
import { AFTER_LEAK, openLeak } from './open-leak.ts';
import { withDetails } from '../state/picture.ts';
import { kmsCommand } from '../policy/by-hand.ts';
import { changePolicy, readPolicy } from '../policy/change-policy.ts';
import { measurementsIn } from '../policy/policy.ts';
import {
  allowedComposeHashes,
  allowedVersions,
  demandReadablePart,
  unbarredVersions,
} from '../policy/store-contents.ts';
import { isInFleetFile, listedNamesByMeasurement, type Replica, serves, type Serving } from '../state/replicas.ts';
import { refused, type Run } from '../run.ts';
import { writeTokenKeys } from '../rotation/token-keys.ts';
import { discardTokens } from '../machines/admin-tokens.ts';
import { policyOptions } from '../../shared/fleet-file/policy-places.ts';

/**
 * Runs `dstack fleet rotate --leaked`. The operator repeats that command, and each call takes the steps that are
 * possible: it records the leak, replaces the root, and ends the steps.
 * @param activate true if --activate was given
 */
export async function rotateAfterLeak(run: Run, activate: boolean): Promise<readonly string[]> {
  const { fleet } = run;
  const existingMachines = readMachines(fleet).filter((one) => isInFleetFile(fleet, one));
  const hasAdopted = fleet.replicas.some(({ isAdopted }) => isAdopted);
  // The operator begins the steps by replacing every entry of fleet.toml.
  const areAllEntriesNew = fleet.replicas.length > 0 && !hasAdopted && existingMachines.length === 0;
  const leak = areAllEntriesNew ? await recordLeak(run) : recordsOf(fleet).leak;
  if (leak === null && activate && (await servesRootAfterLeak(run))) return confirmFinished(run);
  const isRootReplaced = leak?.machines.length === 0;
  // Once the root is replaced, a call without --activate is about another leak.
  if (leak === null || (isRootReplaced && !activate)) {
    await saveLeakReport(fleet, true);
    throw askForNewMachines(fleet, existingMachines, isRootReplaced);
  }
  const oldEntries = fleet.replicas.filter(({ name, isAdopted }) => isAdopted || leak.machines.includes(name));
  if (oldEntries.length > 0) throw askToRemoveEntries(fleet, oldEntries);
  if (!isRootReplaced) await converge(run, ROOT_RULES.replaceRoot(leak.rootEpoch, activate));
  return finishLeakSteps(run, openLeak(fleet));
}

/**
 * Runs `dstack fleet rotate --leaked --revoke`, which bars the versions that had the leaked keys for good, and ends
 * the steps. If they have ended already, it only revokes the versions of earlier leaks again.
 */
export async function revokeAfterLeak(run: Run): Promise<readonly string[]> {
  if (run.fleet.policy === null)
    throw refused(
      'nothing was revoked.',
      'On a chain, the activation of the new root revokes the earlier versions. `dstack fleet revoke` revokes any other.',
    );
  const { leak } = recordsOf(run.fleet);
  if (leak === null && (await servesRootAfterLeak(run))) {
    await revokeVersions(run, []);
    return confirmFinished(run);
  }
  if (leak === null) {
    const text = `nothing was revoked, since this folder records no unfinished leak of the root. Only if the current root has leaked, run \`${AFTER_LEAK}\`, which replaces every machine and the root`;
    throw stoppedAt('LEAK_OPEN', '', text, AFTER_LEAK);
  }
  if (leak.machines.length > 0) {
    const text = 'the leaked root is not replaced yet: repeat this command without --revoke';
    throw stoppedAt('LEAK_OPEN', '', text, AFTER_LEAK);
  }
  await revokeVersions(run, leak.versions);
  return finishLeakSteps(run, leak);
}

/** Revokes these versions, and those of earlier leaks. */
async function revokeVersions(run: Run, versions: readonly string[]): Promise<void> {
  const past = await readPast(run.fleet.policy);
  const all = [...recordsOf(run.fleet).leakedVersions, ...(past?.leakedVersions ?? []), ...versions];
  return changePolicy(run, {
    code: 'REVOKE_VERSIONS',
    subject: '',
    edits: [{ kind: 'revoke-versions', versions: all }],
  });
}

/** True if every replica serves a root whose predecessor has leaked. */
async function servesRootAfterLeak(run: Run): Promise<boolean> {
  // If fleet.toml has an entry without a machine yet, the replicas are not asked. `wholeFleet` would advise joining
  // that entry to the fleet, which may give it a leaked root.
  const described = readMachines(run.fleet).map(({ name }) => name);
  if (run.fleet.replicas.some(({ name }) => !described.includes(name))) return false;
  return (await wholeFleet(run)).every(({ port, rootEpoch }) => port.roots[rootEpoch - 1]?.leaked);
}

/**
 * Answers a command that is repeated after all steps were finished. It checks that the fleet works, and that no allowed
 * version seems to pin a leaked root.
 */
async function confirmFinished(run: Run): Promise<readonly string[]> {
  const picture = await withDetails(await demandWorkingFleet(run));
  const leakedPinFindings = judge(picture).filter(({ code }) => code === 'VERSION_ON_LEAKED_ROOT');
  if (leakedPinFindings.length > 0) throw new PersonMustAct(...leakedPinFindings);
  demandOwnRevocations(run, ['The leaked root is replaced.']);
  return [
    hasCheckedVersions(run.fleet)
      ? 'The steps after the last leak are finished.'
      : 'The leaked root is replaced. You have vouched for the revocations, which this command cannot check.',
    ...whatWasNotChecked(picture),
    'For another leak, run `dstack fleet rotate --leaked`.',
  ];
}

/** A replica from before dstack-node 0.9 goes on giving keys to seal to, whatever the policy says of its root. */
const followsLeakMark = ({ port }: Serving): boolean => port !== null && !/^\D*0\.[0-8]\./.test(port.status.version);

/** The first step: writes leak.json, and discards whatever was prepared under the leaked root. */
async function recordLeak(run: Run): Promise<Leak> {
  const { fleet, say } = run;
  // Looking at a machine records the root that it serves. The next line thus knows of an activation that no command has
  // seen yet.
  const oldMachines = await lookAt(run, 'leaving');
  const leakedEpoch = newestServed(fleet);
  const machines = readMachines(fleet).map(({ name }) => name);
  if (leakedEpoch < 0 || machines.length === 0)
    throw refused(
      'the leak is not recorded yet: this folder knows no machine that has served. If the fleet has a folder already, use that, or see `dstack fleet recover --help`.',
      'Otherwise adopt the fleet first, with `dstack fleet apply`.',
      'For that, the fleet file must list the old replicas, and not the new ones yet. See "Adopt a fleet" in docs/guides/run-a-kms.md.',
    );
  await demandPolicyAt(run, leakedEpoch);
  demandCurrentFolder(oldMachines);
  if (!oldMachines.some(serves)) {
    // `apply` may then have to bring the leaked root back first.
    await saveLeakReport(fleet, false);
    demandStandInPossible(fleet, 'the leak is not recorded yet');
  }
  say(`Recording that the roots up to epoch ${leakedEpoch} have leaked.`);
  if (fleet.policy === null || oldMachines.filter(serves).filter(followsLeakMark).length < machines.length)
    say(SEAL_NOTHING);
  if (fleet.config.backup !== null)
    say(
      `The holders in ${fleet.path} can open the new root's backup. If a holder's key may have leaked, replace it there now, give the new replicas other names once more, and repeat this command.`,
    );
  await distrustPendingRoot(fleet);
  await discardTokens(fleet, leakedEpoch + 1);
  await discardTokenKeys(fleet);
  // The policy no longer shows the versions that an unfinished leak has removed.
  const { removed = [] } = recordsOf(fleet).leak ?? {};
  const versions = [...new Set([...removed, ...(await allowedComposeHashes(fleet))])];
  const leak = { rootEpoch: leakedEpoch + 1, machines, versions, ...(removed.length > 0 && { removed }) };
  await saveLeak(fleet, leak);
  await saveLeakReport(fleet, false);
  return leak;
}

/** Checks that the current root of the policy is the newest one that a replica was seen to serve. */
async function demandPolicyAt(run: Run, servedEpoch: number): Promise<void> {
  const { fleet } = run;
  const heading = 'the leak is not recorded yet: the policy has a mistake. Correct it, and repeat this command:';
  await demandReadablePart(fleet, 'general', heading);
  const current = (await readPolicy(run))?.roots?.current;
  if (current === undefined) return;
  if (current > servedEpoch)
    throw refused(
      `the leak is not recorded yet: the policy names root epoch ${current} as the current one, but no replica was seen to serve it. Put that policy in force, wait until an old replica serves root epoch ${current}, and repeat this command.`,
      'If a colleague has rotated the root, this folder is an old copy: take the steps after the leak in theirs.',
      'If that policy is in force already, start every old replica. If none serves that root even then, see "No replica has the newest root" in docs/guides/disaster-recovery.md.',
    );
  if (current !== servedEpoch)
    throw refused(
      `the leak is not recorded yet: root epoch ${servedEpoch} is the newest that was served, but the policy does not name it as the current root epoch. If the policy is an old copy, put the newest one back, and repeat this command.`,
      `If you went back to an earlier root on purpose, root epoch ${servedEpoch} must become current again, since the new root follows it. Register it again if you have withdrawn it, run \`dstack policy activate-root --root-epoch ${servedEpoch} ${policyOptions(fleet)}\`, and repeat this command.`,
    );
}

/**
 * Checks that the fleet's folder is no copy from before a rotation, in which the leak would be recorded at too early an
 * epoch. One old machine with a verified root is enough, so that a thief cannot stop the steps by posing as another.
 */
function demandCurrentFolder(oldMachines: readonly Replica[]): void {
  const withUnknownRoot = oldMachines.filter((one) => !serves(one) && one.hasUnknownRoot === true);
  if (withUnknownRoot.length > 0 && !oldMachines.some(serves)) throw askForNewestFolder(withUnknownRoot);
}

/**
 * The last step: removes leak.json, and returns the closing sentences.
 * @throws PersonMustAct while a version from before the leak is allowed or could be allowed again, or an application is on a leaked root
 */
async function finishLeakSteps(run: Run, { rootEpoch, versions, removed = [] }: Leak): Promise<readonly string[]> {
  const { fleet } = run;
  const picture = await withDetails(await demandWorkingFleet(run));
  await demandOnlyNewKmss(run);
  await changePolicy(run, { code: 'REVOKE_VERSIONS', subject: '', edits: removalsBeforeRoot(fleet, rootEpoch) });
  const replicas = wholeFleetIn(picture);
  const tokenKeys = await writeTokenKeys(run, replicas[0]);
  const summary = [...newRootSummaryLines(fleet, rootEpoch, replicas, tokenKeys), ...whatWasNotChecked(picture)];
  const leaked = new Set(versions);
  const stillAllowed = (await allowedVersions(fleet)).filter(({ hash }) => leaked.has(hash));
  const onLeakedRoot = about(judge(picture), 'applications');
  const unbarred = await unbarredVersions(fleet, removed);
  if (stillAllowed.length > 0 || unbarred.length > 0 || onLeakedRoot.length > 0)
    throw askToMoveApplications(
      fleet,
      [...summary, ...deploymentsUnder(run, rootEpoch)],
      { stillAllowed, unbarred },
      onLeakedRoot,
    );
  const backupAdvice = await ensureBackup(run, true);
  demandOwnRevocations(run, [...summary, backupAdvice, MOVE_APPLICATIONS]);
  await converge(run, RULES.names);
  await closeLeak(fleet, versions);
  return [
    ...summary,
    backupAdvice,
    ...deploymentsUnder(run, rootEpoch),
    ...closingWords(fleet, hasCheckedVersions(fleet)),
  ];
}

/** False only on a chain, for a root that was activated without a change of these commands. */
function hasCheckedVersions(fleet: Run['fleet']): boolean {
  const subject = String(recordsOf(fleet).firstSafeEpoch);
  const isReplacement = (change: ChangeRecord): boolean =>
    change.code === 'REPLACE_LEAKED_ROOT' && change.subject === subject;
  return fleet.policy !== null || readChanges(fleet).some((change) => isReplacement(change) && change.fate === 'done');
}

/**
 * If nothing shows the revocations, the steps end only when the operator has vouched for them.
 * @param done the lines that say how far the steps have come
 * @throws PersonMustAct
 */
function demandOwnRevocations({ fleet, withoutPolicy = false }: Run, done: readonly string[]): void {
  if (hasCheckedVersions(fleet) || withoutPolicy) return;
  const step = `When all of those are revoked, repeat this command with --without ${POLICY}.`;
  throw new PersonMustAct(finding('NOTE', '', done), finding('POLICY_NOT_CHECKED', POLICY, [UNREAD_POLICY, step]));
}

async function demandOnlyNewKmss(run: Run): Promise<void> {
  const { fleet } = run;
  const others = measurementsIn(await readPolicy(run, true)).filter((one) => !listedNamesByMeasurement(fleet).has(one));
  if (others.length > 0)
    throw refused(
      `the policy allows KMSs that are not in ${fleet.path}: remove them with \`${kmsCommand(fleet, 'revoke', others)}\`. Repeat this command when that edit is in force.`,
    );
}
