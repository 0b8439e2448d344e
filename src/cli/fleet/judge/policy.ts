// Is the file in force on every replica, and does it allow nothing that this workstation has seen revoked?
import { renumberCommand } from '../../../kms/policy/revision.js';
import { shellWord } from '../../shell-word.js';
import { type Finding, finding } from '../finding.js';
import { measurementsOf } from '../machines.js';
import type { Picture, PolicyFile } from '../picture.js';
import { isFrom04, serves, type Serving } from '../replicas.js';
import { namesOf, witnessesOfLoss } from './revisions.js';

/** Under KMSs of dstack-node 0.5, only the service remembers a revision. */
const READ_LOG_FIRST =
  'If it runs, read its log before you restart it. A restart makes it forget a revision that the policy has lost, and allows what that one has revoked.';

export const mergeInto = (path: string): string =>
  `repeat in ${path} every edit that only the file in force has, revocations above all`;

/** The replicas that show the digest of the policy in force. Those that leave count only if no other does. */
export function showingPolicy({ replicas, leaving }: Picture): readonly Serving[] {
  const [listed = [], others = []] = [replicas, leaving].map((all) =>
    all.filter(serves).filter(({ policyDigest }) => policyDigest),
  );
  return listed.length > 0 ? listed : others;
}

export function* policyFindings(picture: Picture): Iterable<Finding> {
  const { files, replicas, unreadDatabase } = picture;
  const shown = showingPolicy(picture);
  const isLost = witnessesOfLoss(picture).length > 0;
  if (unreadDatabase !== null) yield finding('POLICY_SILENT', '', unreadDatabase);
  if (shown.length === 0 && !isLost) yield* notShown(picture);
  for (const file of files) yield* [...(isLost ? [] : inForce(file, shown)), ...allowedAgain(picture, file)];
  for (const measurement of unknownKmss(picture))
    yield picture.otherKmss.includes(measurement)
      ? finding('NOTE', '', `The policy also allows the KMS ${measurement}, which is not of this fleet.`)
      : unknownKms(measurement);
  for (const { path } of files.filter(({ revision }) => revision.number === 0))
    yield finding(
      'NOTE',
      path,
      `${path} has no revision, so an old copy can undo a revocation: see "Number the policy" in docs/guides/policy-service.md.`,
    );
  for (const { appId, appEpoch, leak, highest } of picture.rolledBackApps)
    yield finding('POLICY_WENT_BACK', appId, [
      `the entry of ${appId} has lost an app epoch or the mark of a leak: app epoch ${appEpoch} has been in force${leak ? `, with a mark that bars ${leak.composeHashes.join(', ')}` : ''}.`,
      `Repeat the lost edits, which the policies in backups/ show. After a leak, you can instead run \`dstack fleet rotate --leaked --app ${appId} --to ${highest + 1}\`, which gives new keys and bars the versions that it finds.`,
      'If you went back on purpose, confirm that on every replica with `dstack kms epochs rollback`, and run `dstack fleet backup`.',
    ]);
  const [first, ...others] =
    files.length > 0
      ? files.map(({ path, digests }) => ({ name: path, digest: digests[0] }))
      : shown.map(({ name, policyDigest }) => ({ name, digest: policyDigest }));
  for (const { name } of others.filter(({ digest }) => digest !== first?.digest))
    yield finding(
      'POLICIES_DIFFER',
      name,
      `${name}: its policy differs from that of ${first?.name}. Compare the files before you copy one, or a revocation may be lost`,
    );
  for (const { name, policyDigest } of replicas.filter(serves).filter(isFrom04))
    if (policyDigest === '')
      yield finding('NOT_CHECKED', name, `The policy of ${name} has no digest, so only its address was compared.`);
    else if (policyDigest === null && !isLost)
      yield finding(shown.length > 0 ? 'NOT_READY' : 'POLICY_SILENT', name, `${name}: its policy gives it no answer`);
}

/** A KMS of 0.3 and another party's service never show a digest, and a new fleet has nobody to ask yet. */
function* notShown({ files, replicas, leaving, without, newestServed }: Picture): Iterable<Finding> {
  const all = [...replicas, ...leaving];
  const serving = all.filter(serves);
  if (files.length === 0 || newestServed < 0 || serving.some(({ policyDigest }) => policyDigest === '')) return;
  const isNumbered = files.some(({ revision }) => revision.number > 0);
  const paths = files.map(({ path }) => path).join(' and ');
  const unknown = `no replica shows the policy in force, so it is not known whether ${paths} is behind it.`;
  if (serving.length > 0)
    yield finding('POLICY_SILENT', '', [
      unknown,
      'Check that the policy service runs.',
      ...(isNumbered ? [READ_LOG_FIRST] : []),
      ...complaintOf(serving),
    ]);
  else if (without.length === 0)
    yield finding('POLICY_NOT_SHOWN', (leaving[0] ?? replicas[0])?.name ?? '', [
      unknown,
      files[0]?.isDatabase
        ? 'Start or restore a replica. If none can be, add --without <name> for each lost replica.'
        : `Start or restore a replica. If none can be, fetch the service's file. Unless that has a lower revision, ${mergeInto(paths)}. Then add --without <name> for each lost replica.`,
    ]);
}

function complaintOf(serving: readonly Serving[]): string[] {
  const checks = serving.flatMap(({ name, port }) => (port?.status.checks ?? []).map((check) => ({ name, check })));
  const failed = checks.find(({ check }) => check.name === 'policy' && check.status === 'failed');
  return failed === undefined ? [] : [`${failed.name} says: ${failed.check.detail}`];
}

function* inForce(file: PolicyFile, shown: readonly Serving[]): Iterable<Finding> {
  const { path, problems, mistakes, digests } = file;
  yield* file.isDatabase ? otherThanDatabase(file, shown) : otherThanFile(file, shown);
  const isStrict = digests[0] !== digests[1] && shown.some(({ policyDigest }) => policyDigest === digests[0]);
  for (const text of isStrict ? mistakes : problems) yield finding('POLICY_MISTAKE', path, `${path}: ${text}`);
}

function* otherThanDatabase(
  { path, digests, revision, numberBefore }: PolicyFile,
  shown: readonly Serving[],
): Iterable<Finding> {
  const wasOvertaken = (number = 0): boolean => number >= numberBefore && number < revision.number;
  const other = shown.filter((one) => !digests.includes(one.policyDigest ?? '') && !wasOvertaken(one.revision?.number));
  if (other.length > 0)
    yield finding('POLICY_DIFFERS', path, [
      `revision ${revision.number} of ${path} is not the policy in force on ${namesOf(other)}.`,
      'Check that every instance of the policy service reads this database, and that it is the only primary.',
    ]);
}

/** A digest shows that two policies differ, and not which is newer. So a file is ahead only by the commands' own edits. */
function* otherThanFile(
  { path, digests, earlierDigests, revision, follows }: PolicyFile,
  shown: readonly Serving[],
): Iterable<Finding> {
  const own = revision.number;
  const highest = Math.max(0, ...shown.map((one) => one.revision?.number ?? 0));
  const other = shown.filter(({ policyDigest }) => !digests.includes(policyDigest ?? ''));
  const unexplained = other.filter(({ policyDigest }) => !earlierDigests.includes(policyDigest ?? ''));
  const isForked = shown.some((one) => one.revision !== null && one.revision.hash !== '' && !follows(one.revision));
  const renumber = `\`${renumberCommand(highest, shellWord(path))}\``;
  if (highest > own)
    yield finding('POLICY_DIFFERS', path, [
      `${path} is older than revision ${highest}, which is in force. Do not send it.`,
      `Replace it by the file with revision ${highest}, which the service or a record of send-policy has. Repeat in that the edits that you have not sent, and every revocation that it lacks.`,
      `If nobody has revision ${highest} any more, repeat the lost edits in ${path}, revocations above all, and only then run ${renumber}.`,
    ]);
  else if (other.length > 0 && highest > 0 && (highest === own || isForked))
    yield finding('POLICY_DIFFERS', path, [
      `${path} differs from the policy in force on ${namesOf(other)}, and does not descend from their revision ${highest}.`,
      `Fetch the file of the policy service, and ${mergeInto(path)}. Then run ${renumber}, and send the file.`,
    ]);
  else if (unexplained.length > 0 && highest > 0)
    yield finding('POLICY_BEHIND', path, [
      `${path} has revision ${own}, but an earlier one is in force on ${namesOf(unexplained)}.`,
      "Send it with send-policy, which refuses if somebody else has changed the service's file.",
    ]);
  else if (unexplained.length > 0)
    yield finding('POLICY_DIFFERS', path, [
      `${path} differs from the policy in force on ${namesOf(unexplained)}, and it is not known which is newer.`,
      `Fetch the file of the policy service or the replicas. Unless it is an old copy, as after a restore, ${mergeInto(path)}. Only then put it in force.`,
    ]);
  else if (other.length > 0)
    yield finding(
      'POLICY_UNDELIVERED',
      path,
      `${path} has edits of these commands that are not in force on ${namesOf(other)}: bring it to the policy service or the replicas with send-policy`,
    );
}

/** The measurements that the policy allows for a KMS, and that no machine of this folder has or had. */
export function unknownKmss({
  machines,
  replicas,
  retired,
  files,
}: Pick<Picture, 'machines' | 'replicas' | 'retired'> & {
  readonly files: readonly Pick<PolicyFile, 'parts'>[];
}): string[] {
  const known = [...machines, ...replicas, ...retired].flatMap(measurementsOf);
  return [...new Set(files.flatMap(({ parts }) => parts.kms?.mrAggregated ?? []))].filter(
    (one) => !known.includes(one),
  );
}

export function unknownKms(measurement: string): Finding {
  return finding(
    'UNKNOWN_KMS',
    measurement,
    `the policy allows the KMS ${measurement}, which this folder does not know, and which a new root would stop. If a colleague has added it, get their copy of the folder. If it belongs elsewhere, add --without ${measurement}`,
  );
}

function* allowedAgain(
  { machines, replicas, retired, leakedVersions }: Picture,
  { path, parts }: PolicyFile,
): Iterable<Finding> {
  const remove = (words: string): string => `dstack policy ${words} --policy ${shellWord(path)}`;
  const known = [...machines, ...replicas].flatMap(measurementsOf);
  for (const measurement of (parts.kms?.mrAggregated ?? []).filter((one) => !known.includes(one))) {
    const name = retired.find((one) => measurementsOf(one).includes(measurement))?.name;
    if (name === undefined) continue;
    const command = remove(`revoke-kms --measurement ${measurement}`);
    const text = `the policy allows the retired KMS ${name}. Put the newest policy back, or run \`${command}\``;
    yield finding('RETIRED_KMS_ALLOWED', name, text, command);
  }
  const leaked = new Set(leakedVersions);
  for (const [appId, entry] of parts.apps ?? [])
    for (const hash of typeof entry === 'string' ? [] : entry.composeHashes) {
      if (!leaked.has(hash)) continue;
      const command = remove(`revoke --compose-hash ${hash}`);
      const text = `the policy allows a version of ${appId} from before a leak. Put the newest policy back, or run \`${command}\``;
      yield finding('LEAKED_VERSION_ALLOWED', appId, text, command);
    }
}
