// Each replica, each instance of the policy service and each backup remembers a revision. Does the policy lack one?
import type { Revision } from '../../../kms/authorization/revision.ts';
import type { Picture } from '../state/picture.ts';
import { serves, type Serving } from '../state/replicas.ts';

export interface Loss {
  /** The replicas that get no policy because they have seen a lost revision. */
  readonly witnesses: readonly Serving[];
  /** The revisions that the policy service lacks; at least one. */
  readonly revisions: readonly Revision[];
  /** All that a replica or an instance remembers. A repaired policy must follow each. */
  readonly remembered: readonly Revision[];
}

/** null unless the policy has gone back. */
export function lossOf({ replicas, store: file, isDatabaseEmpty, newerCopy }: Picture): Loss | null {
  const serving = replicas.filter(serves);
  const isDatabase = isDatabaseEmpty || file?.isDatabase === true;
  const isLacking = (revision: Revision): boolean => file?.follows(revision) !== true;
  const witnesses = serving.filter((one) => {
    // A running policy service refuses a database that has gone back. Its replicas then get no policy at all, and do
    // not report a refusal. So their revision is compared with the database here.
    const isSilent = isDatabase && !one.policyDigest;
    return ownRevision(one).some((revision) => one.revision?.isRefusing === true || (isSilent && isLacking(revision)));
  });
  const ofService = serving.flatMap(({ port }): readonly Revision[] => port?.status.serviceRevisions ?? []);
  // A replica that shows its policy tells more about a file than a copy does.
  const isCopyTelling = newerCopy !== null && (isDatabase || !serving.some(({ policyDigest }) => policyDigest));
  const lost = [
    ...witnesses.flatMap(ownRevision),
    ...(file === null && !isDatabaseEmpty ? [] : ofService.filter(isLacking)),
    ...(isCopyTelling ? [newerCopy.revision] : []),
  ];
  // Otherwise the service may miss a revision that the workstation's policy has.
  const revisions = lost.length > 0 ? lost : ofService;
  const remembered = [...serving.flatMap(ownRevision), ...ofService];
  return revisions.length === 0 ? null : { witnesses, revisions, remembered };
}

/** Empty unless the replica has seen a revision, and shows its hash. */
export const ownRevision = ({ revision }: Serving): Revision[] => (revision?.hash ? [revision] : []);

export const highestOf = (revisions: readonly Revision[]): number => Math.max(0, ...revisions.map((one) => one.number));
