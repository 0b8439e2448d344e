// Reports a policy that has lost a revision, as when an old copy was put back. A replica that has seen that revision
// releases no keys. One that has not may go on serving by the old copy.
import type { Revision } from '../../../kms/authorization/revision.ts';
import { renumberCommand } from '../../policy-recovery.ts';
import { shellWord } from '../../shell-word.ts';
import { type Finding, finding } from '../finding.ts';
import type { Picture, Store } from '../state/picture.ts';
import { namesOf, serves, type Serving } from '../state/replicas.ts';
import { highestOf, type Loss, lossOf, ownRevision } from './lost-revisions.ts';
import { servingAdvice } from './policy-in-force.ts';
import { repairSteps } from './repair-steps.ts';

const KEEP_RUNNING = 'Do not restart the policy service, which would forget that revision.';

/** Reports a lost revision with the steps of its repair, and each replica that does not show that revision. */
export function* revisionFindings(picture: Picture): Iterable<Finding> {
  const loss = lossOf(picture);
  if (loss === null) return;
  const { witnesses, revisions, remembered } = loss;
  const file = picture.store;
  const highest = highestOf(revisions);
  const isLost = ({ number, hash }: Revision): boolean =>
    revisions.some((one) => one.number === number && one.hash === hash);
  const hasSeenLost = (replica: Serving): boolean => ownRevision(replica).some(isLost);
  const serving = picture.replicas.filter(serves);
  const isKnownToServiceAlone = !serving.some(hasSeenLost) && remembered.some(isLost);

  const outage = witnesses.length > 0 ? `, so no key comes from ${namesOf(witnesses)}` : '';
  const isHighestOfService = highest > highestOf(serving.flatMap(ownRevision)) && highest === highestOf(remembered);
  const ofService = `the policy service lacks revision ${highest}, which has been in force`;
  if (file !== null && hasEveryEdit(file, loss)) yield serviceBehindFinding(file, `${ofService}${outage}.`);
  else {
    const cause = isHighestOfService
      ? [`the policy lacks revision ${highest}, which the policy service has read${outage}.`, KEEP_RUNNING]
      : [`${ofService}${outage}.`];
    const place = picture.fleet.policy ?? undefined;
    const command = renumberCommand(highestOf([...revisions, ...remembered]), place && shellWord(place));
    yield finding('REVISION_LOST', file?.path ?? '', [...cause, ...repairSteps(picture, loss)], command);
  }
  for (const replica of serving)
    if (!hasSeenLost(replica) && !(isKnownToServiceAlone && replica.port?.status.serviceRevisions.length))
      yield finding(
        'REVISION_MISSED',
        replica.name,
        `${replica.name}: it has not seen the lost revision ${highest}, or cannot confirm that it has. So this replica may give keys to whatever was revoked in the lost revisions. Keep callers away from this replica until the policy is repaired`,
      );
}

/** True if the workstation's policy certainly has every edit of the lost revisions. */
function hasEveryEdit(file: Store, { revisions }: Loss): boolean {
  if (!revisions.every((revision) => file.follows(revision))) return false;
  // A file's history may have gaps, so a higher number alone may come from edits of an older copy.
  const highest = highestOf(revisions);
  return (
    file.isDatabase ||
    file.revision.number === highest ||
    revisions.every((revision) => revision.number < highest || file.isMadeFrom(revision))
  );
}

/** The workstation's policy has the lost revision, so the policy service only needs to get it. */
function serviceBehindFinding({ path, isDatabase, revision }: Store, cause: string): Finding {
  const advice = isDatabase
    ? `${path} has that revision, so make every process of the policy service read that database.`
    : `${path} has revision ${revision.number}. ${servingAdvice(path)} Copy no entry from the service's older file, but repeat in ${path} every revocation that was made in that file since it went back.`;
  return finding('POLICY_BEHIND', path, [cause, advice]);
}
