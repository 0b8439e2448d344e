// Is the file in force on every replica, and does it allow nothing that this workstation has seen revoked?
import { shellWord } from '../../shell-word.js';
import { type Finding, finding } from '../finding.js';
import { measurementsOf } from '../machines.js';
import type { Picture, PolicyFile } from '../picture.js';
import { isFrom04, type Replica, serves, type Serving } from '../replicas.js';

export const mergeInto = (path: string): string =>
  `repeat in ${path} every edit that only the file in force has, revocations above all`;

const namesOf = (replicas: readonly Replica[]): string => replicas.map(({ name }) => name).join(', ');

/** The replicas that show the digest of the policy in force. Those that leave count only if no other does. */
export function showingPolicy({ replicas, leaving }: Picture): readonly Serving[] {
  const [listed = [], others = []] = [replicas, leaving].map((all) =>
    all.filter(serves).filter(({ policyDigest }) => policyDigest),
  );
  return listed.length > 0 ? listed : others;
}

export function* policyFindings(picture: Picture): Iterable<Finding> {
  const { files, replicas } = picture;
  const shown = showingPolicy(picture);
  if (shown.length === 0) yield* notShown(picture);
  for (const file of files) yield* [...inForce(file, shown), ...allowedAgain(picture, file)];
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
    else if (policyDigest === null)
      yield finding(shown.length > 0 ? 'NOT_READY' : 'POLICY_SILENT', name, `${name}: its policy gives it no answer`);
}

/** A KMS of 0.3 and another party's service never show a digest, and a new fleet has nobody to ask yet. */
function* notShown({ files, replicas, leaving, without, newestServed }: Picture): Iterable<Finding> {
  const all = [...replicas, ...leaving];
  const serving = all.filter(serves);
  if (files.length === 0 || newestServed < 0 || serving.some(({ policyDigest }) => policyDigest === '')) return;
  const paths = files.map(({ path }) => path).join(' and ');
  const unknown = `no replica shows the policy in force, so it is not known whether ${paths} is behind it.`;
  if (serving.length > 0) yield finding('POLICY_SILENT', '', [unknown, 'Check that the policy service runs.']);
  else if (without.length === 0)
    yield finding('POLICY_NOT_SHOWN', (leaving[0] ?? replicas[0])?.name ?? '', [
      unknown,
      `Start or restore a replica. If none can be, fetch the service's file and ${mergeInto(paths)}. Then add --without <name> for each lost replica.`,
    ]);
}

/** A digest shows that two policies differ, and not which is newer. So a file is ahead only by the commands' own edits. */
function* inForce(
  { path, problems, mistakes, digests, earlierDigests }: PolicyFile,
  shown: readonly Serving[],
): Iterable<Finding> {
  const other = shown.filter(({ policyDigest }) => !digests.includes(policyDigest ?? ''));
  const unexplained = other.filter(({ policyDigest }) => !earlierDigests.includes(policyDigest ?? ''));
  if (unexplained.length > 0)
    yield finding('POLICY_DIFFERS', path, [
      `${path} differs from the policy in force on ${namesOf(unexplained)}, and it is not known which is newer.`,
      `Fetch the file of the policy service or the replicas, and ${mergeInto(path)}. Only then put it in force.`,
    ]);
  else if (other.length > 0)
    yield finding(
      'POLICY_UNDELIVERED',
      path,
      `${path} has edits of these commands that are not in force on ${namesOf(other)}: bring it to the policy service or the replicas with send-policy`,
    );
  const isStrict = digests[0] !== digests[1] && shown.some(({ policyDigest }) => policyDigest === digests[0]);
  for (const text of isStrict ? mistakes : problems) yield finding('POLICY_MISTAKE', path, `${path}: ${text}`);
}

function* allowedAgain(
  { machines, replicas, retired, leakedVersions }: Picture,
  { path, parts }: PolicyFile,
): Iterable<Finding> {
  const remove = (words: string): string => `dstack policy ${words} --policy ${shellWord(path)}`;
  const known = [...machines, ...replicas].flatMap(measurementsOf);
  for (const measurement of (parts.kms?.mrAggregated ?? []).filter((one) => !known.includes(one))) {
    const name = retired.find((one) => measurementsOf(one).includes(measurement))?.name;
    const command = remove(`revoke-kms --measurement ${measurement}`);
    const text = `the policy allows the retired KMS ${name}. Put the newest policy back, or run \`${command}\``;
    yield name === undefined
      ? finding('NOTE', '', `The policy also allows the KMS ${measurement}, which is not of this fleet.`)
      : finding('RETIRED_KMS_ALLOWED', name, text, command);
  }
  for (const [appId, entry] of parts.apps ?? [])
    for (const hash of typeof entry === 'string' ? [] : entry.composeHashes) {
      if (!leakedVersions.includes(hash)) continue;
      const command = remove(`revoke --compose-hash ${hash}`);
      const text = `the policy allows a version of ${appId} from before a leak. Put the newest policy back, or run \`${command}\``;
      yield finding('LEAKED_VERSION_ALLOWED', appId, text, command);
    }
}
