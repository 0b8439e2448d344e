// Has the policy lost a revision that a replica has seen, as when an old copy was put back? Such a replica, here called
// a witness, releases no keys. A replica that has not seen that revision may go on serving by the old copy.
import { renumberCommand } from '../../../kms/policy/revision.js';
import { shellWord } from '../../shell-word.js';
import { type Finding, finding } from '../finding.js';
import type { Picture, PolicyFile } from '../picture.js';
import { namesOf, serves, type Serving, type ShownRevision } from '../replicas.js';
import { ABOUT_SEND_POLICY } from './policy-in-force.js';

/** A replica that has seen a revision of the policy, and shows its hash. */
interface Witness extends Serving {
  readonly revision: ShownRevision;
}

/** The replicas that have seen a revision which the policy lacks. */
export function replicasWithLostRevision({ replicas, files: [file] }: Picture): readonly Witness[] {
  return replicas.filter(serves).filter((one): one is Witness => {
    const { revision, policyDigest } = one;
    if (revision === null || revision.hash === '') return false;
    if (revision.isRefusing) return true;
    // A running policy service refuses a database that has gone back. Its replicas then get no policy at all, and do
    // not report a refusal. So their revision is compared with the database here.
    return !policyDigest && file?.isDatabase === true && !file.follows(revision);
  });
}

/**
 * Reports a lost revision, with advice that depends on whether the workstation's policy still has it. It also reports
 * each replica that does not show the lost revision.
 */
export function* revisionFindings(picture: Picture): Iterable<Finding> {
  const witnesses = replicasWithLostRevision(picture);
  if (witnesses.length === 0) return;
  const [file] = picture.files;
  const highest = Math.max(...witnesses.map(({ revision }) => revision.number));
  const cause = `the policy service lacks revision ${highest}, which has been in force, so no key comes from ${namesOf(witnesses)}.`;
  yield file !== undefined && containsLostRevision(file, witnesses, highest)
    ? serviceBehindFinding(file, cause)
    : revisionLostFinding(file, cause, highest);
  const hasSeenLostRevision = ({ revision }: Serving): boolean =>
    witnesses.some((one) => one.revision.number === revision?.number && one.revision.hash === revision.hash);
  for (const replica of picture.replicas.filter(serves))
    if (!hasSeenLostRevision(replica))
      yield finding(
        'REVISION_MISSED',
        replica.name,
        `${replica.name}: it has not seen the lost revision ${highest}, or cannot confirm that it has. So this replica may give keys to whatever was revoked in the lost revisions. Keep callers away from this replica until the policy is repaired`,
      );
}

/** True if the workstation's policy certainly has every edit that these replicas have seen. */
function containsLostRevision(file: PolicyFile, witnesses: readonly Witness[], highest: number): boolean {
  if (!witnesses.every(({ revision }) => file.follows(revision))) return false;
  // A file must have exactly the lost number. Its history may have gaps, so a higher number may come from edits of an
  // older copy.
  return file.isDatabase || file.revision.number === highest;
}

/**
 * The finding for a lost revision that the workstation's policy still has, so that the policy service only needs to get
 * it.
 */
function serviceBehindFinding({ path, isDatabase, revision }: PolicyFile, cause: string): Finding {
  const advice = isDatabase
    ? [`${path} has that revision, so make every process of the policy service read that database.`]
    : [
        `${path} has revision ${revision.number}: send it with send-policy. Copy no entry from the service's older file. send-policy checks the service's file for you, and stops if that file may have edits that ${path} lacks. ${ABOUT_SEND_POLICY}.`,
        `If the service has this file already, and refuses it, it has read an old copy that somebody edited. Repeat any revocation of that copy in ${path}, send it, and restart the service.`,
      ];
  return finding('POLICY_BEHIND', path, [cause, ...advice]);
}

/**
 * The finding for a lost revision that the workstation's policy is not known to have. Somebody must find it, or repeat
 * its edits.
 */
function revisionLostFinding(file: PolicyFile | undefined, cause: string, lostRevision: number): Finding {
  const command = renumberCommand(lostRevision, file && shellWord(file.path));
  const text = [cause, 'Put the newest policy back, if anybody has it.'];
  if (file?.isDatabase === false)
    text.push(`If you use send-policy, ${file.path}.sent-….last has the last policy that it has sent.`);
  if (file?.isDatabase === false && file.revision.number > lostRevision)
    text.push(
      `${file.path} has revision ${file.revision.number}, but a higher number does not prove that it has the edits of revision ${lostRevision}.`,
    );
  text.push(
    `If nobody has the newest policy, make sure that ${file?.path ?? 'the policy'} has every edit up to revision ${lostRevision}, revocations above all.`,
    `Only then run \`${command}\`${file?.isDatabase ? '' : ', and send the file'}.`,
    file?.isDatabase
      ? 'See "After a restore" in docs/guides/team-policy.md.'
      : 'See "If the policy has gone back" in docs/guides/policy-service.md.',
  );
  return finding('REVISION_LOST', file?.path ?? '', text, command);
}
