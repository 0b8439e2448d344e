// A step names the facts that it depends on. It is taken only if the judge has found none of them contradicted or unknown.
import { epochsInPolicy, noteAppEpochs, rolledBackApps } from './app-epochs.js';
import { about, type Fact, type Finding, finding, PersonMustAct, Stopped } from './finding.js';
import { causesIn, judge } from './judge.js';
import { showingPolicy, unknownKmss } from './judge/policy.js';
import { forgetPendingEdits } from './pending-edits.js';
import { observe, type Picture, readPolicies } from './picture.js';
import { type Administered, isAdministered, lookAt, serves } from './replicas.js';
import { lasting, type Run } from './run.js';
import { saveAllLogs } from './saved-logs.js';
import { keepCurrentCa } from './trusted-roots.js';

/** No root or app epoch changes without these, and no command says that it is done. */
export const SOUND: readonly Fact[] = ['identity', 'reach', 'policy in force', 'policy', 'roots', 'health'];

export type WholeFleet = readonly [Administered, ...Administered[]];

/** Observes until these facts hold, for as long as the replicas may take a change in. */
export async function settle(run: Run, facts: readonly Fact[]): Promise<{ picture: Picture; faults: Finding[] }> {
  // A replica's log has the record of a confirmed rollback.
  const policy = facts.includes('policy') ? (await readPolicies(run.fleet)).files[0]?.parts : undefined;
  if ((await rolledBackApps(run.fleet, policy)).length > 0)
    await saveAllLogs(run, (await lookAt(run, 'listed')).filter(isAdministered));
  const observed = async () => {
    const picture = await observe(run);
    return { picture, faults: about(judge(picture), ...facts) };
  };
  const { picture, faults } = await lasting(observed, (result) => result.faults.length === 0);
  const [[file], [replica]] = [picture.files, showingPolicy(picture)];
  if (faults.length === 0 && facts.includes('policy') && replica !== undefined)
    await noteAppEpochs(run.fleet, epochsInPolicy(file?.parts.apps), replica.clockAhead ?? 0);
  return { picture, faults };
}

/** @throws Stopped; PersonMustAct if only the edited policy has yet to be sent */
export async function demand(run: Run, facts: readonly Fact[], ...heading: readonly string[]): Promise<Picture> {
  const { picture, faults } = await settle(run, facts);
  if (faults.length === 0) return picture;
  if (faults.every(({ code }) => code === 'POLICY_UNDELIVERED'))
    throw new PersonMustAct(...faults, finding('NOTE', '', 'Then repeat this command.'));
  // A restore mends whatever else is unknown while no replica has the keys.
  const lost = judge(picture).filter(({ code }) => code === 'KEYS_LOST');
  throw new Stopped('REFUSED', lost.length > 0 ? lost : causesIn(picture, faults), ...heading);
}

/** @throws Stopped */
export async function demandSound(run: Run): Promise<Picture> {
  const picture = await demand(run, SOUND, 'the fleet is not in order. Mend this, and repeat the command:');
  await forgetPendingEdits(run.fleet);
  await noteCurrentRoot(picture);
  return picture;
}

/** Call it only for a sound fleet, in which all serve one root. After a rollback, that is not the newest. */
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
  const heading = 'this needs every replica. Mend this, or leave one out with --without <name>:';
  throw new Stopped('UNAVAILABLE', faults, heading);
}

/**
 * Returns false, with a warning, where there is nothing to compare with.
 * @throws Stopped unless each file is the policy in force, or that policy with the pending edits
 */
export async function demandNotBehind(run: Run): Promise<boolean> {
  const picture = await demand(run, ['policy in force']);
  const { fleet, files, newestServed } = picture;
  const digests = showingPolicy(picture).map(({ policyDigest }) => policyDigest ?? '');
  if (digests.length === 0 && newestServed >= 0)
    run.say(`Warning: no replica shows the policy in force, so ${fleet.policyFiles.join(' and ')} was not compared.`);
  if (digests.length > 0 && files.every((file) => digests.every((digest) => file.digests.includes(digest))))
    await forgetPendingEdits(fleet);
  return digests.length > 0;
}

/** Sentences on what the judge could not check, for the end of a command. */
export function uncheckedIn(picture: Picture): string[] {
  return about(judge(picture), 'unchecked').map(({ text }) => text);
}

/** The subject of a sentence about the replicas that have answered. */
export function everyReplica(picture: Picture): string {
  return picture.without.length + unknownKmss(picture).length > 0 ? 'Every checked replica' : 'Every replica';
}
