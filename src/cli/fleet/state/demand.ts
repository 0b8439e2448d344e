// Checks the fleet before a step. A fact is a group of findings, such as 'identity' or 'roots' (see finding.ts). A step
// names the facts that it depends on, and is taken only if they hold, which means that `judge` has no finding about any
// of them.
import { WINDOW_MS } from '../../../kms/policy/chain/allowance.ts';
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import { epochsInPolicy, noteAppEpochs, rolledBackApps } from './app-epochs.ts';
import { about, type Fact, type Finding, PersonMustAct, REPEAT, Stopped } from '../finding.ts';
import { saveAsCurrentCa } from '../../shared/fleet-folder/roots.ts';
import { judge } from '../judge/judge.ts';
import { withoutEffectsOfPolicyFailure } from '../judge/effects.ts';
import { fileDifferences, replicasShowingPolicy, unknownMeasurements } from '../judge/policy.ts';
import { isOnChain } from '../policy/by-hand.ts';
import { lookAt } from './look.ts';
import { observe, type Picture, readStore } from './picture.ts';
import { type Administered, answersOnAdminPort, serves } from './replicas.ts';
import { pollUntil, type Run } from '../run.ts';
import { saveAllLogs } from '../logs/saved-logs.ts';

/**
 * A fleet works if these facts hold: each replica is the right machine, answers, has the right policy and roots, and is
 * ready. Until then no epoch changes, and no command says that it is done.
 */
export const WORKING_FLEET_FACTS: readonly Fact[] = [
  'identity',
  'reach',
  'policy in force',
  'policy',
  'roots',
  'health',
];

export type WholeFleet = readonly [Administered, ...Administered[]];

/** Milliseconds. On a chain, a replica that has just been allowed may go on denying itself by older blocks. */
export function timeToReadChain({ fleet, replicas }: Picture): number {
  return isOnChain(fleet) && replicas.some((one) => serves(one) && !one.isReady) ? WINDOW_MS : 0;
}

/**
 * Observes the fleet until these facts hold, or until the replicas have had time to follow a change. Returns the last
 * picture, and its findings about these facts. If 'policy' is among the facts and all hold, the policy's app epochs are
 * recorded in app-epochs.json.
 */
export async function waitForFacts(run: Run, facts: readonly Fact[]): Promise<{ picture: Picture; faults: Finding[] }> {
  const needsPolicy = facts.includes('policy');
  const policy = needsPolicy ? (await readStore(run.fleet)).store?.parts : undefined;
  await saveLogsAfterRollback(run, policy);
  const observeFaults = async () => {
    const picture = await observe(run);
    return { picture, faults: about(judge(picture), ...facts) };
  };
  const result = await pollUntil(
    observeFaults,
    ({ faults }) => faults.length === 0,
    ({ picture }) => timeToReadChain(picture),
  );
  if (needsPolicy && result.faults.length === 0) await noteAppEpochsInForce(result.picture);
  return result;
}

/**
 * Saves the replicas' audit logs if the policy has lost an app epoch or a leak record of an application. That loss is a
 * fault unless an administrator has confirmed the rollback, and only a saved log can show the confirmation.
 */
async function saveLogsAfterRollback(run: Run, policy: PolicyParts | undefined): Promise<void> {
  if ((await rolledBackApps(run.fleet, policy)).length === 0) return;
  await saveAllLogs(run, (await lookAt(run, 'listed')).filter(answersOnAdminPort));
}

/**
 * Records the policy's app epochs in app-epochs.json. It records nothing if no replica shows which policy is in force.
 */
async function noteAppEpochsInForce(picture: Picture): Promise<void> {
  const [replica] = replicasShowingPolicy(picture);
  if (replica === undefined) return;
  await noteAppEpochs(picture.fleet, epochsInPolicy(picture.store?.parts.apps), replica.clockAhead ?? 0);
}

/**
 * Returns a picture of the fleet in which these facts hold.
 * @param heading the lines that precede the faults in the error
 * @throws PersonMustAct while the replicas decide by another policy than the file; Stopped for any other fault
 */
export async function demand(run: Run, facts: readonly Fact[], ...heading: readonly string[]): Promise<Picture> {
  const { picture, faults } = await waitForFacts(run, facts);
  if (faults.length === 0) return picture;
  throw stopFor(picture, faults, ...heading);
}

/** The error with which these faults of the fleet end a command. */
export function stopFor(picture: Picture, faults: readonly Finding[], ...heading: readonly string[]): Error {
  if (waitsForFile(picture, faults)) return new PersonMustAct(...faults, REPEAT);
  // While no replica has the keys, the other faults follow from that.
  const lostKeys = judge(picture).filter(({ code }) => code === 'KEYS_LOST');
  return new Stopped(
    'REFUSED',
    lostKeys.length > 0 ? lostKeys : withoutEffectsOfPolicyFailure(picture, faults),
    ...heading,
  );
}

/** True if the right machines answer, and show another policy than the file. Its other faults may follow from that. */
function waitsForFile(picture: Picture, faults: readonly Finding[]): boolean {
  return (
    about(faults, 'identity', 'reach').length === 0 &&
    fileDifferences(picture).some((one) => faults.some(({ text }) => text === one.text))
  );
}

/**
 * Returns a picture in which every replica is the right machine, answers, has the right policy and roots, and is ready.
 * kms-ca.pem is then brought up to date.
 * @throws PersonMustAct while the replicas decide by another policy than the file; Stopped for any other fault
 */
export async function demandWorkingFleet(run: Run): Promise<Picture> {
  const picture = await demand(
    run,
    WORKING_FLEET_FACTS,
    'the fleet is not in order. Correct this, and repeat the command:',
  );
  await writeServedRootCa(picture);
  return picture;
}

/**
 * Writes the certificate of the root that the replicas serve to kms-ca.pem. After a rollback, that is not the newest
 * root. It looks at only one replica, so call it only when WORKING_FLEET_FACTS hold, and all replicas therefore serve
 * the same root.
 */
export async function writeServedRootCa({ fleet, replicas }: Picture): Promise<void> {
  const [replica] = replicas.filter(serves);
  if (replica !== undefined) await saveAsCurrentCa(fleet, replica.rootEpoch);
}

/**
 * Asks the replicas that fleet.toml lists, apart from those that --without names, and returns them.
 * @throws Stopped unless every listed replica is a machine of its own, which answers on its admin port
 */
export async function wholeFleet(run: Run): Promise<WholeFleet> {
  return wholeFleetIn(await observe(run));
}

/**
 * Returns the replicas of this picture, of which there is at least one.
 * @throws Stopped unless each of them is a machine of its own, which answers on its admin port
 */
export function wholeFleetIn(picture: Picture): WholeFleet {
  const [first, ...rest] = picture.replicas.filter(answersOnAdminPort);
  if (first === undefined || unreachable(judge(picture)).length > 0) throw notWhole(picture);
  return [first, ...rest];
}

/** The findings about replicas that are not a machine of their own, which answers on its admin port. */
export const unreachable = (findings: readonly Finding[]): Finding[] => [
  ...about(findings, 'identity', 'reach'),
  ...findings.filter(({ code }) => code === 'NO_ADMIN_PORT'),
];

export function notWhole(picture: Picture): Stopped {
  const heading =
    'this command needs every replica. Correct the following, or leave a replica out with --without <name>:';
  return new Stopped('UNAVAILABLE', unreachable(judge(picture)), heading);
}

interface PolicyComparison {
  /** False if no replica shows a policy to compare with. */
  readonly isCompared: boolean;
  /** If the policy was not compared, the caller prints this warning before it edits the policy. */
  readonly warning: string | null;
}

/**
 * Checks that the policy which fleet.toml names is the one in force.
 * @throws PersonMustAct while the replicas decide by another policy than the file; Stopped for any other fault
 */
export async function demandPolicyInForce(run: Run): Promise<PolicyComparison> {
  const picture = await demand(run, ['policy in force']);
  if (replicasShowingPolicy(picture).length > 0) return { isCompared: true, warning: null };
  const warning = `Warning: no replica shows the policy in force, so ${run.fleet.policy} was not compared with it. The command goes on.`;
  // A fleet that has never served a root has no policy in force yet, and needs no warning.
  return { isCompared: false, warning: picture.newestServed >= 0 ? warning : null };
}

/** The texts of the findings about what could not be checked, to be printed at the end of a command. */
export function whatWasNotChecked(picture: Picture): string[] {
  return about(judge(picture), 'unchecked').map(({ text }) => text);
}

/**
 * Begins a sentence that is true of the replicas that have answered. It says "checked" if --without has left a replica
 * out, or if the policy allows a KMS that the fleet's folder does not know.
 */
export function everyReplica(picture: Picture): string {
  return picture.without.length + unknownMeasurements(picture).length > 0 ? 'Every checked replica' : 'Every replica';
}
