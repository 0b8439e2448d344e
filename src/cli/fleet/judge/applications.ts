// Would the next activation strand an application, and does one stay on a leaked root?
import { judgeApplications } from '../../../kms/reports/application-report.js';
import { awaitedEpoch } from '../../../kms/reports/epoch-report.js';
import { appList, type KeyHistory } from '../../../kms/reports/key-history.js';
import { shellWord } from '../../shell-word.js';
import type { FleetApplications } from '../applications.js';
import { type Finding, finding } from '../finding.js';
import type { Picture } from '../picture.js';
import { versionsIn } from '../policy-versions.js';
import { type Administered, isAdministered, namesOf } from '../replicas.js';

export function* applicationFindings(picture: Picture): Iterable<Finding> {
  const replicas = picture.replicas.filter(isAdministered);
  const [withMostRoots] = replicas.toSorted((a, b) => b.port.roots.length - a.port.roots.length);
  if (picture.details === undefined || withMostRoots === undefined) return;
  const { applications } = picture.details;
  const { rootEpoch: currentEpoch, port } = withMostRoots;
  const states = port.roots.map(({ state }, epoch) => ({ epoch, state }));
  const nextEpoch = awaitedEpoch(states, currentEpoch);
  const roots = { currentEpoch, firstSafeEpoch: () => port.roots.findLastIndex(({ leaked }) => leaked) + 1 };
  const fleetReport = applications?.joined ? judgeApplications(applications.joined, roots, nextEpoch) : null;

  const { problems, doubts = [] } = fleetReport ?? reportsOfEachReplica(replicas);
  const code = nextEpoch === undefined ? 'APPLICATIONS_ON_LEAKED_ROOT' : 'APPLICATIONS_STRANDED';
  for (const text of problems) yield finding(code, '', text);
  for (const text of doubts) yield finding('APPLICATIONS_UNKNOWN', '', text);
  if (applications !== null) {
    if (nextEpoch !== undefined) yield* unknownApplicationFindings(picture, applications, nextEpoch);
    if (currentEpoch >= picture.firstSafeEpoch) yield* leakedPinFindings(picture, applications);
  }
  yield* replicaNotes(replicas, fleetReport?.notes);
  yield* stayNotes(picture);
}

/** Where the callers of all replicas cannot be joined, each replica's report on its own callers counts. */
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

function* stayNotes({ files }: Picture): Iterable<Finding> {
  const stays: string[] = [];
  for (const [appId, entry] of files[0]?.parts.apps ?? [])
    if (typeof entry === 'object' && entry.rootEpoch !== undefined)
      stays.push(`${appId} on root epoch ${entry.rootEpoch}`);
  if (stays.length > 0) yield finding('NOTE', '', `The policy keeps ${appList(stays)}.`);
}

/**
 * Says why the list of applications may be incomplete before an activation. A policy file names every application. With
 * another kind of policy, only the audit logs do.
 */
function* unknownApplicationFindings(
  { files, retired, without }: Picture,
  { history, joined, unread, unlisted }: FleetApplications,
  nextEpoch: number,
): Iterable<Finding> {
  const unknownSince = (reason: string): Finding =>
    finding(
      'APPLICATIONS_UNKNOWN',
      '',
      `it is not known which applications would lose their keys when root epoch ${nextEpoch} is activated, since ${reason}`,
    );
  if (joined !== null && unlisted.length > 0)
    yield unknownSince(`the audit log of ${unlisted.join(', ')} is still being read. Try again later`);
  const policyNamesAll = files.length > 0 || joined?.policyKind === 'listed';
  if (policyNamesAll) return;
  if (joined === null) {
    const unpinned = [...history.apps].filter(([, { isPinned }]) => !isPinned).map(([appId]) => appId);
    const known = unpinned.length > 0 ? `. These have fetched keys without a pin: ${appList(unpinned)}` : '';
    if (retired.length + without.length > 0)
      yield unknownSince(`a replica before dstack-node 0.5 knows only the callers in its own audit log${known}`);
    return;
  }
  if (joined.oldestStay === undefined)
    yield unknownSince('the policy shows no stay, and the audit logs name only the applications that have called');
  if (unread.length > 0) yield unknownSince(`the audit log of ${unread.join(', ')} could not be read as a whole`);
}

/** A version that was allowed after a leak may still pin the leaked root. */
function* leakedPinFindings(picture: Picture, { history, unread }: FleetApplications): Iterable<Finding> {
  const [file] = picture.files;
  const withUnreadLog = picture.machines.filter(({ name }) => unread.includes(name));
  if (picture.firstSafeEpoch > 0 && (file === undefined || withUnreadLog.length > 0)) {
    const cause = file ? `the log of ${namesOf(withUnreadLog)} was not read as a whole` : 'there is no policy file';
    yield finding('NOT_CHECKED', '', `It is not known whether a version pins a leaked root, since ${cause}.`);
  }
  if (file === undefined) return;
  const suspects = versionsWithOnlyLeakedKeys(picture, history);
  for (const { appId, hash } of versionsIn(file.parts))
    if (suspects.has(hash)) yield leakedPinFinding(appId, hash, file.path);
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

function leakedPinFinding(appId: string, hash: string, policyPath: string): Finding {
  const command = `dstack policy revoke --compose-hash ${hash} --policy ${shellWord(policyPath)}`;
  const text = [
    `Version ${hash} of ${appId} has received only leaked keys, so it seems to pin a leaked root.`,
    `Replace it by a version with the new pin, and run \`${command}\`. If it already has the new pin, let it fetch a key of the new root instead.`,
  ];
  return finding('VERSION_ON_LEAKED_ROOT', appId, text, command);
}
