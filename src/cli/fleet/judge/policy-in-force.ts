// Is the policy that fleet.toml names the one that the replicas decide by? If not, which of the two is newer?
import { MAX_REVISION } from '../../../kms/authorization/revision.ts';
import { renumberCommand } from '../../policy-recovery.ts';
import { shellWord } from '../../shell-word.ts';
import { type Finding, finding } from '../finding.ts';
import type { Store } from '../state/picture.ts';
import { namesOf, type Serving } from '../state/replicas.ts';

/** How a policy file differs from the policy in force. */
interface Difference {
  readonly kind:
    | 'file is older'
    | 'both were edited'
    | 'file is newer'
    /** Neither has a revision, and a digest does not show which policy is newer. */
    | 'order is unknown';
  /** The replicas that have another policy than the file. */
  readonly replicas: readonly Serving[];
  /** The highest revision that a replica has seen, or 0 if the policy has none. */
  readonly highest: number;
}

const ABOUT_LIVE_POLICY = 'See "The policy in force" in docs/reference/fleet-file.md.';

/** Says what the commands wait for while the replicas do not decide by this file. */
export const servingAdvice = (path: string): string =>
  `The policy service must read ${path} itself. If it reads a copy, replace that copy by this file.`;

/**
 * Tells the operator how to merge a fetched file that may be newer or older than this one. Its revision does not tell
 * which, since other edits may have raised the revision of this file past that of a colleague's revocation.
 */
export const mergeAdvice = (path: string): string =>
  `Repeat in ${path} every revocation that only the fetched file has, whatever its revision. Repeat its other edits too, unless it is an old copy, as after a restore.`;

/**
 * Reports how the policy file or the database differs from the policy in force.
 * @param replicas the replicas that show the digest of their policy
 */
export function* inForceFindings(store: Store, replicas: readonly Serving[]): Iterable<Finding> {
  if (store.isDatabase) return yield* databaseFindings(store, replicas);
  const difference = differenceOf(store, replicas.map(withoutHighestRevision));
  if (difference !== null) yield differenceFinding(store, difference);
}

/** A proxy may repeat that revision for any content, so that the replica serves until it is replaced. */
const withoutHighestRevision = (replica: Serving): Serving =>
  replica.revision?.number === MAX_REVISION ? { ...replica, revision: null } : replica;

/**
 * Reports the replicas whose policy is not the one in the database. `numberBefore` is the database's revision from
 * before the replicas were asked, and `revision` that from afterwards.
 */
function* databaseFindings(
  { path, digest, revision, numberBefore }: Store,
  replicas: readonly Serving[],
): Iterable<Finding> {
  // Somebody may have edited the database after a replica had answered. That replica is not behind.
  const answeredBeforeEdit = (replica: Serving): boolean => {
    const seen = replica.revision?.number ?? 0;
    return seen >= numberBefore && seen < revision.number;
  };
  const differing = replicas.filter((one) => one.policyDigest !== digest && !answeredBeforeEdit(one));
  if (differing.length > 0)
    yield finding('POLICY_DIFFERS', path, [
      `revision ${revision.number} of ${path} is not the policy in force on ${namesOf(differing)}.`,
      'Check that every process of the policy service reads this database, and that the database is the only primary.',
    ]);
}

/**
 * Compares a policy file with the policy in force on these replicas, and decides which is newer. Returns null if they
 * are the same. Revisions decide where there are any.
 */
function differenceOf(
  { digest, revision, follows: descendsFrom }: Store,
  replicas: readonly Serving[],
): Difference | null {
  const highest = Math.max(0, ...replicas.map((one) => one.revision?.number ?? 0));
  const differing = replicas.filter(({ policyDigest }) => policyDigest !== digest);
  if (highest > revision.number) return { kind: 'file is older', replicas: differing, highest };
  if (differing.length === 0) return null;

  const hasRevisions = highest > 0;
  const isForked = replicas.some(
    (one) => one.revision !== null && one.revision.hash !== '' && !descendsFrom(one.revision),
  );
  const hasSameNumber = differing.some((one) => one.revision?.number === revision.number);
  if (hasRevisions && (hasSameNumber || isForked)) return { kind: 'both were edited', replicas: differing, highest };
  return { kind: hasRevisions ? 'file is newer' : 'order is unknown', replicas: differing, highest };
}

function differenceFinding({ path, revision }: Store, { kind, replicas, highest }: Difference): Finding {
  const names = namesOf(replicas);
  const renumber = `\`${renumberCommand(highest, shellWord(path))}\``;
  switch (kind) {
    case 'file is older':
      return finding('POLICY_DIFFERS', path, [
        `${path} is older than revision ${highest}, which is in force. Do not put it in force.`,
        `Replace it by the file with revision ${highest}, from the policy service. In the replacement, repeat your edits that are not in force, and every revocation that it lacks.`,
        `If nobody has revision ${highest} any more, replace ${path} by the newest copy in backups/, if that is newer. Repeat the lost edits in it, revocations above all, and only then run ${renumber}.`,
        'See "If the policy has gone back" in docs/guides/policy-service.md.',
      ]);
    case 'both were edited':
      return finding('POLICY_DIFFERS', path, [
        `${path} differs from the policy in force on ${names}, and does not descend from the revision that is in force there.`,
        `Fetch the file of the policy service, and repeat in ${path} every edit that only that file has, revocations above all. Then run ${renumber}.`,
        servingAdvice(path),
        ABOUT_LIVE_POLICY,
      ]);
    case 'file is newer':
      return finding('POLICY_BEHIND', path, [
        `${path} has revision ${revision.number}, but an earlier one is in force on ${names}.`,
        servingAdvice(path),
        ABOUT_LIVE_POLICY,
      ]);
    case 'order is unknown':
      return finding('POLICY_DIFFERS', path, [
        `${path} differs from the policy in force on ${names}, and it is not known which is newer.`,
        `Fetch the file that is in force, from the policy service or from the replicas. ${mergeAdvice(path)} Only then put ${path} in force.`,
        servingAdvice(path),
        ABOUT_LIVE_POLICY,
      ]);
  }
}
