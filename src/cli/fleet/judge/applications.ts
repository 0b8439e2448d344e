// Would an application lose its keys (be stranded) when the next root is activated, and does one stay on a leaked root?
import { type Applications, judgeApplications } from '../../../kms/rotation/application-report.ts';
import { awaitedEpoch } from '../../../kms/epochs/epoch-report.ts';
import { appList, type KeyHistory } from '../../../kms/rotation/key-history.ts';
import { shellWord } from '../../shell-word.ts';
import type { FleetApplications } from '../state/applications.ts';
import { type Finding, finding, POLICY } from '../finding.ts';
import type { Picture } from '../state/picture.ts';
import { policyOptions } from '../../shared/fleet-file/policy-places.ts';
import { namesAppsOnChain } from '../policy/by-hand.ts';
import { versionsIn } from '../policy/policy-versions.ts';
import { type Administered, answersOnAdminPort, namesOf } from '../state/replicas.ts';

const HOW_TO_LEAVE = 'see "Leave the leaked root" in docs/guides/after-a-leak.md';

/**
 * Judges the applications of the whole fleet at once if the callers of all replicas could be joined, and otherwise
 * passes on each replica's own report. It finds nothing in a picture to which `withDetails` has not added the
 * applications.
 */
export function* applicationFindings(picture: Picture): Iterable<Finding> {
  const replicas = picture.replicas.filter(answersOnAdminPort);
  const [withMostRoots] = replicas.toSorted((a, b) => b.port.roots.length - a.port.roots.length);
  if (picture.details === undefined || withMostRoots === undefined) return;
  const { applications } = picture.details;
  const { rootEpoch: currentEpoch, port } = withMostRoots;
  const states = port.roots.map(({ state }, epoch) => ({ epoch, state }));
  const nextEpoch = awaitedEpoch(states, currentEpoch);
  const roots = { currentEpoch, firstSafeEpoch: () => port.roots.findLastIndex(({ leaked }) => leaked) + 1 };
  const fleetReport = applications?.joined
    ? judgeApplications(withoutMoved(picture, applications.joined), roots, nextEpoch, stayRemedy(picture))
    : null;

  const { problems, doubts = [] } = fleetReport ?? reportsOfEachReplica(replicas);
  // While no root waits for its activation, an application can only have the problem that it is on a leaked root.
  const code = nextEpoch === undefined ? 'APPLICATIONS_ON_LEAKED_ROOT' : 'APPLICATIONS_STRANDED';
  for (const text of problems) yield finding(code, '', text);
  for (const text of doubts) yield finding('APPLICATIONS_UNKNOWN', '', text);
  if (applications !== null) {
    if (nextEpoch !== undefined) yield* unknownApplicationFindings(picture, applications, nextEpoch);
    if (currentEpoch >= picture.firstSafeEpoch) yield* leakedPinFindings(picture, applications);
  }
  yield* replicaNotes(replicas, fleetReport?.notes);
  yield* stayNotes(picture);
  yield* movedNotes(picture);
}

/** The owner of a moved application has asked for the next root, so its activation does not count as stranding it. */
function withoutMoved({ details }: Picture, joined: Applications): Applications {
  const moved = new Set(details?.moved);
  return { ...joined, candidates: joined.candidates.filter((appId) => !moved.has(appId)) };
}

/** undefined unless fleet.toml names the policy. */
function stayRemedy({ fleet }: Picture): string | undefined {
  if (fleet.policy === null) return undefined;
  return `Let them stay on their root first: run \`dstack policy stay --app-id <id> ${policyOptions(fleet)}\` for each`;
}

/** Gives one note on what the activation does to the applications that were moved before it. */
export function movedNotes({ fleet, details }: Picture, isActivating = false): Finding[] {
  const moved = details?.moved ?? [];
  if (moved.length === 0) return [];
  const text = [
    `These applications were moved, and get the new root at its activation: ${appList(moved)}.`,
    'They then get other keys, and their guests that pin the old root no longer boot.',
  ];
  const undoing = `To keep one on its root, run \`dstack policy stay --app-id <id> ${policyOptions(fleet)}\` before the activation.`;
  return [finding('NOTE', '', isActivating ? text : [...text, undoing])];
}

/**
 * Collects the problems and doubts that each replica reports about its own callers. It is used where the callers of all
 * replicas cannot be joined.
 */
function reportsOfEachReplica(replicas: readonly Administered[]): { problems: string[]; doubts: string[] } {
  const reports = replicas.map(({ port }) => port.applications);
  return { problems: reports.flatMap(({ problems }) => problems), doubts: reports.flatMap(({ doubts }) => doubts) };
}

/**
 * Gives each note of the replicas once. A note that only some replicas have begins with their names.
 * @param fleetNotes the notes on the applications of the whole fleet, which replace each replica's own
 */
function* replicaNotes(replicas: readonly Administered[], fleetNotes?: readonly string[]): Iterable<Finding> {
  const notesOf = ({ port }: Administered): string[] => [
    ...port.findings.filter(({ code }) => code === 'NOTE').map(({ text }) => text),
    ...(fleetNotes ?? port.applications.notes),
  ];
  for (const note of new Set(replicas.flatMap(notesOf))) {
    const authors = replicas.filter((one) => notesOf(one).includes(note));
    yield finding('NOTE', '', authors.length === replicas.length ? note : `${namesOf(authors)}: ${note}`);
  }
}

/** Gives one note that names the applications which the policy keeps on a fixed root epoch. */
function* stayNotes({ store }: Picture): Iterable<Finding> {
  const stays: string[] = [];
  for (const [appId, entry] of store?.parts.apps ?? [])
    if (typeof entry === 'object' && entry.rootEpoch !== undefined)
      stays.push(`${appId} on root epoch ${entry.rootEpoch}`);
  if (stays.length > 0) yield finding('NOTE', '', `The policy keeps ${appList(stays)}.`);
}

/**
 * Gives the reasons why it is not known which applications would lose their keys when `nextEpoch` is activated. A
 * policy file names every application. With another kind of policy, only the audit logs do, so each log must have been
 * read.
 */
function* unknownApplicationFindings(
  { store, retired, without }: Picture,
  { history, joined, unread: withUnreadLog, unlisted: stillReadingLog }: FleetApplications,
  nextEpoch: number,
): Iterable<Finding> {
  const unknownBecause = (reason: string): Finding =>
    finding(
      'APPLICATIONS_UNKNOWN',
      '',
      `it is not known which applications would lose their keys when root epoch ${nextEpoch} is activated, since ${reason}`,
    );
  if (joined !== null && stillReadingLog.length > 0)
    yield unknownBecause(
      `the audit log of ${stillReadingLog.join(', ')} is still being read by its replica. Try again later`,
    );
  const policyNamesAll = store !== null || joined?.policyKind === 'listed';
  if (policyNamesAll) return;
  if (joined === null) {
    const unpinned = [...history.apps].filter(([, { isPinned }]) => !isPinned).map(([appId]) => appId);
    const unpinnedSentence =
      unpinned.length > 0
        ? `. These applications are not known to send a pin, so they are at risk unless the policy lets them stay: ${appList(unpinned)}`
        : '';
    if (retired.length + without.length > 0)
      yield unknownBecause(`a replica has not listed its callers${unpinnedSentence}`);
    return;
  }
  if (joined.oldestStay === undefined)
    yield unknownBecause(
      'the policy reports no application that stays on its root, and the audit logs name only the applications that have called',
    );
  if (withUnreadLog.length > 0)
    yield unknownBecause(
      `this command failed to get the complete list of callers from the audit log of ${withUnreadLog.join(', ')}`,
    );
}

/**
 * Reports each allowed version that has received only keys of leaked roots, since it probably still pins such a root.
 * After a leak, it also says if this cannot be checked for lack of a policy file or of a complete log.
 */
function* leakedPinFindings(picture: Picture, { history, unread }: FleetApplications): Iterable<Finding> {
  if (namesAppsOnChain(picture.fleet)) return;
  const file = picture.store;
  const withUnreadLog = picture.machines.filter(({ name }) => unread.includes(name));
  if (picture.firstSafeEpoch > 0 && (file === null || withUnreadLog.length > 0)) {
    const whyNoPolicy =
      picture.unreadDatabase === null
        ? 'the fleet file names no policy file'
        : "this command could not read the policy's database";
    const cause = file
      ? `this command failed to get the complete list of callers from the audit log of ${namesOf(withUnreadLog)}`
      : whyNoPolicy;
    const text = `It is not known whether an allowed version of an application still pins a leaked root, since ${cause}. Check that yourself: a version's pin is key_provider_id in its app-compose.json. To replace such a version, ${HOW_TO_LEAVE}.`;
    yield file === null && picture.unreadDatabase === null
      ? finding(
          'POLICY_NOT_CHECKED',
          POLICY,
          `${text} Then give \`dstack fleet status\` the option --without ${POLICY}.`,
        )
      : finding('NOT_CHECKED', '', text);
  }
  if (file === null) return;
  const suspects = versionsWithOnlyLeakedKeys(picture, history);
  for (const { appId, hash } of versionsIn(file.parts))
    if (suspects.has(hash)) yield versionOnLeakedRootFinding(appId, hash, file.path);
}

/**
 * The compose hashes that have never had a key of a safe root, apart from those that are known to be from before the leak.
 * A version with the new pin may fetch old keys too, but then it has also fetched new ones.
 */
function versionsWithOnlyLeakedKeys(
  { firstSafeEpoch, leak, leakedVersions }: Picture,
  history: KeyHistory,
): Set<string> {
  const callers = history.callers.filter(({ isGateway }) => !isGateway);
  const versions = new Set(callers.map(({ composeHash }) => composeHash));
  for (const { composeHash, rootEpoch } of callers) if (rootEpoch >= firstSafeEpoch) versions.delete(composeHash);
  for (const hash of [...leakedVersions, ...(leak?.versions ?? [])]) versions.delete(hash);
  return versions;
}

function versionOnLeakedRootFinding(appId: string, hash: string, policyPath: string): Finding {
  const command = `dstack policy revoke --compose-hash ${hash} --policy ${shellWord(policyPath)}`;
  const text = [
    `Version ${hash} of ${appId} has received only leaked keys, so it seems to pin a leaked root.`,
    `Replace that version by one with the new pin (${HOW_TO_LEAVE}), and run \`${command}\`. If that version already has the new pin, let it fetch a key of the new root instead.`,
  ];
  return finding('VERSION_ON_LEAKED_ROOT', appId, text, command);
}
