// A step names the facts that it depends on. It is taken only if the judge has no finding about any of them.
import type { PolicyParts } from '../../kms/policy/file/policy-format.js';
import { epochsInPolicy, noteAppEpochs, rolledBackApps } from './app-epochs.js';
import { about, type Fact, type Finding, finding, PersonMustAct, Stopped } from './finding.js';
import { causesIn, judge } from './judge.js';
import { showingPolicy, unknownMeasurements } from './judge/policy.js';
import { lookAt } from './look.js';
import { forgetPendingEdits } from './pending-edits.js';
import { observe, type Picture, readPolicies } from './picture.js';
import { type Administered, isAdministered, serves } from './replicas.js';
import { pollUntil, type Run } from './run.js';
import { saveAllLogs } from './saved-logs.js';
import { keepCurrentCa } from './trusted-roots.js';

/** A fleet is sound if these facts hold. Until then no epoch changes, and no command says that it is done. */
export const SOUND: readonly Fact[] = ['identity', 'reach', 'policy in force', 'policy', 'roots', 'health'];

export type WholeFleet = readonly [Administered, ...Administered[]];

/**
 * Observes the fleet until these facts hold, or until the replicas have had time to follow a change. If the policy is
 * among the facts and they hold, its app epochs are recorded.
 */
export async function settle(run: Run, facts: readonly Fact[]): Promise<{ picture: Picture; faults: Finding[] }> {
  const needsPolicy = facts.includes('policy');
  const policy = needsPolicy ? (await readPolicies(run.fleet)).files[0]?.parts : undefined;
  await saveLogsAfterRollback(run, policy);
  const observeFaults = async () => {
    const picture = await observe(run);
    return { picture, faults: about(judge(picture), ...facts) };
  };
  const result = await pollUntil(observeFaults, ({ faults }) => faults.length === 0);
  if (needsPolicy && result.faults.length === 0) await noteAppEpochsInForce(result.picture);
  return result;
}

/** If an application has gone back in the policy, the replicas' logs may show that this was confirmed. */
async function saveLogsAfterRollback(run: Run, policy: PolicyParts | undefined): Promise<void> {
  if ((await rolledBackApps(run.fleet, policy)).length === 0) return;
  await saveAllLogs(run, (await lookAt(run, 'listed')).filter(isAdministered));
}

async function noteAppEpochsInForce(picture: Picture): Promise<void> {
  const [replica] = showingPolicy(picture);
  if (replica === undefined) return;
  await noteAppEpochs(picture.fleet, epochsInPolicy(picture.files[0]?.parts.apps), replica.clockAhead ?? 0);
}

/**
 * Returns a picture of the fleet in which these facts hold.
 * @throws PersonMustAct if the edited policy only has to be sent; Stopped for any other fault
 */
export async function demand(run: Run, facts: readonly Fact[], ...heading: readonly string[]): Promise<Picture> {
  const { picture, faults } = await settle(run, facts);
  if (faults.length === 0) return picture;
  if (faults.every(({ code }) => code === 'POLICY_UNDELIVERED'))
    throw new PersonMustAct(...faults, finding('NOTE', '', 'Then repeat this command.'));
  // While no replica has the keys, the other faults follow from that.
  const lost = judge(picture).filter(({ code }) => code === 'KEYS_LOST');
  throw new Stopped('REFUSED', lost.length > 0 ? lost : causesIn(picture, faults), ...heading);
}

/** @throws Stopped */
export async function demandSound(run: Run): Promise<Picture> {
  const picture = await demand(run, SOUND, 'the fleet is not in order. Correct this, and repeat the command:');
  await forgetPendingEdits(run.fleet);
  await noteCurrentRoot(picture);
  return picture;
}

/** Writes the served root to kms-ca.pem. After a rollback, that is not the newest root. Call it only for a sound fleet. */
export async function noteCurrentRoot({ fleet, replicas }: Picture): Promise<void> {
  const [replica] = replicas.filter(serves);
  if (replica !== undefined) await keepCurrentCa(fleet, replica.rootEpoch);
}

/** @throws Stopped unless every listed replica is a machine of its own, which answers on its admin port */
export async function wholeFleet(run: Run): Promise<WholeFleet> {
  return wholeFleetIn(await observe(run));
}

export function wholeFleetIn(picture: Picture): WholeFleet {
  const findings = judge(picture);
  const faults = [...about(findings, 'identity', 'reach'), ...findings.filter(({ code }) => code === 'NO_ADMIN_PORT')];
  const [first, ...rest] = picture.replicas.filter(isAdministered);
  if (faults.length === 0 && first !== undefined) return [first, ...rest];
  const heading =
    'this command needs every replica. Correct the following, or leave a replica out with --without <name>:';
  throw new Stopped('UNAVAILABLE', faults, heading);
}

/**
 * Checks that each policy file is the policy in force, apart from the commands' own edits that are not sent yet. Returns
 * false if no replica shows a policy to compare with.
 * @throws Stopped
 */
export async function demandNotBehind(run: Run): Promise<boolean> {
  const picture = await demand(run, ['policy in force']);
  const { fleet, files, newestServed } = picture;
  const digests = showingPolicy(picture).map(({ policyDigest }) => policyDigest ?? '');
  if (digests.length === 0) {
    const paths = fleet.policyFiles.join(' and ');
    if (newestServed >= 0)
      run.say(`Warning: no replica shows the policy in force, so ${paths} was not compared with it.`);
    return false;
  }
  const isAllInForce = files.every((file) => digests.every((digest) => file.digests.includes(digest)));
  if (isAllInForce) await forgetPendingEdits(fleet);
  return true;
}

/** Sentences on what the judge could not check, for the end of a command. */
export function uncheckedIn(picture: Picture): string[] {
  return about(judge(picture), 'unchecked').map(({ text }) => text);
}

/** The subject of a sentence about the replicas that have answered. */
export function everyReplica(picture: Picture): string {
  return picture.without.length + unknownMeasurements(picture).length > 0 ? 'Every checked replica' : 'Every replica';
}
