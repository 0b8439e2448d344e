// Would the next activation strand an application, and does one stay on a leaked root?
import { judgeApplications } from '../../../kms/reports/application-report.js';
import { awaitedEpoch } from '../../../kms/reports/epoch-report.js';
import { appList } from '../../../kms/reports/key-history.js';
import { shellWord } from '../../shell-word.js';
import type { FleetApplications } from '../applications.js';
import { type Finding, finding } from '../finding.js';
import type { Picture } from '../picture.js';
import { type Admin, type Administered, isAdministered } from '../replicas.js';

export function* applicationFindings(picture: Picture): Iterable<Finding> {
  const replicas = picture.replicas.filter(isAdministered);
  const [leader] = replicas.toSorted((a, b) => b.port.roots.length - a.port.roots.length);
  if (picture.details === undefined || leader === undefined) return;
  const { applications } = picture.details;
  const { rootEpoch: currentEpoch, port } = leader;
  const next = awaitedEpoch(
    [...port.roots.entries()].map(([epoch, { state }]) => ({ epoch, state })),
    currentEpoch,
  );
  const roots = { currentEpoch, firstSafeEpoch: () => port.roots.findLastIndex(({ leaked }) => leaked) + 1 };
  const joined = applications?.joined;
  const { problems, doubts = [] } = joined ? judgeApplications(joined, roots, next) : ownReports(replicas);
  const code = next === undefined ? 'APPLICATIONS_ON_LEAKED_ROOT' : 'APPLICATIONS_STRANDED';
  for (const text of problems) yield finding(code, '', text);
  for (const text of doubts) yield finding('APPLICATIONS_UNKNOWN', '', text);
  if (next !== undefined && applications !== null) yield* blindSpots(picture, applications, next);
  if (applications !== null && currentEpoch >= picture.firstSafeEpoch) yield* unmoved(picture, applications);

  const shared = joined ? judgeApplications(joined, roots, next).notes : [];
  const notesOf = ({ findings, applications: own }: Admin): string[] => [
    ...findings.flatMap((one) => (one.code === 'NOTE' ? one.text : [])),
    ...(joined ? shared : own.notes),
  ];
  for (const note of new Set(replicas.flatMap((one) => notesOf(one.port)))) {
    const names = replicas.flatMap((one) => (notesOf(one.port).includes(note) ? one.name : []));
    yield finding('NOTE', '', names.length === replicas.length ? note : `${names.join(', ')}: ${note}`);
  }
  const stays = [...(picture.files[0]?.parts.apps ?? [])].flatMap(([id, entry]) =>
    typeof entry === 'object' && entry.rootEpoch !== undefined ? `${id} on root epoch ${entry.rootEpoch}` : [],
  );
  if (stays.length > 0) yield finding('NOTE', '', `The policy keeps ${appList(stays)}.`);
}

function ownReports(replicas: readonly Administered[]): Record<'problems' | 'doubts', readonly string[]> {
  const all = replicas.map(({ port }) => port.applications);
  return { problems: all.flatMap(({ problems }) => problems), doubts: all.flatMap(({ doubts }) => doubts) };
}

/** A policy file names every application. With another policy, only the audit logs do. */
function* blindSpots({ files, retired, without }: Picture, known: FleetApplications, next: number): Iterable<Finding> {
  const { history, joined, unread, unlisted } = known;
  const say = (text: string): Finding =>
    finding('APPLICATIONS_UNKNOWN', '', `it is not known whom root epoch ${next} would strand, since ${text}`);
  if (joined !== null && unlisted.length > 0) yield say(`the audit log of ${unlisted.join(', ')} is still being read`);
  if (files.length > 0 || joined?.policyKind === 'listed') return;
  const unpinned = [...history.apps].flatMap(([id, { isPinned }]) => (isPinned ? [] : id));
  if (joined === null && retired.length + without.length > 0)
    yield say(
      `a replica before release 0.5 judges by its own audit log alone${unpinned.length > 0 ? `. These have fetched keys without a pin: ${appList(unpinned)}` : ''}`,
    );
  if (joined === null) return;
  if (joined.oldestStay === undefined) yield say('the policy shows no stay, and a log names only who has called');
  if (unread.length > 0) yield say(`the audit log of ${unread.join(', ')} could not be read as a whole`);
}

/** A version from after a leak may pin a leaked root too. One that has moved asks for old keys only besides new ones. */
function* unmoved(picture: Picture, { history, unread }: FleetApplications): Iterable<Finding> {
  const [{ firstSafeEpoch, leak, leakedVersions }, [file]] = [picture, picture.files];
  const blind = picture.machines.flatMap(({ name }) => (unread.includes(name) ? name : []));
  if (firstSafeEpoch > 0 && (file === undefined || blind.length > 0)) {
    const cause = file ? `the log of ${blind.join(', ')} was not read as a whole` : 'there is no policy file';
    yield finding('NOT_CHECKED', '', `It is not known whether a version pins a leaked root, since ${cause}.`);
  }
  const withKeys = history.callers.filter(({ isGateway }) => !isGateway);
  const found = new Set(withKeys.map(({ composeHash }) => composeHash));
  for (const { composeHash, rootEpoch } of withKeys) if (rootEpoch >= firstSafeEpoch) found.delete(composeHash);
  for (const hash of [...leakedVersions, ...(leak?.versions ?? [])]) found.delete(hash);
  for (const [appId, entry] of file?.parts.apps ?? [])
    for (const hash of typeof entry === 'string' ? [] : entry.composeHashes.filter((one) => found.has(one))) {
      const command = `dstack policy revoke --compose-hash ${hash} --policy ${shellWord(String(file?.path))}`;
      const text = [
        `Version ${hash} of ${appId} has got only leaked keys, so it seems to pin a leaked root.`,
        `Replace it by one with the new pin, and run \`${command}\`. If it has the new pin, let it fetch a key of the new root.`,
      ];
      yield finding('VERSION_ON_LEAKED_ROOT', appId, text, command);
    }
}
