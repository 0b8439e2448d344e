// Is the workstation's policy in force on every replica, and does it allow nothing that this workstation has seen
// revoked?
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import { shellWord } from '../../shell-word.ts';
import type { RolledBackApp } from '../state/app-epochs.ts';
import { type Finding, finding, POLICY } from '../finding.ts';
import type { Machine } from '../folder/machines.ts';
import { CURRENT_CA } from '../../shared/fleet-folder/paths.ts';
import { isOnChain, kmsCommand, namesAppsOnChain } from '../policy/by-hand.ts';
import { measurementsOf } from '../machines/machines.ts';
import type { Picture, Store } from '../state/picture.ts';
import { versionsIn } from '../policy/policy-versions.ts';
import { answersOnAdminPort, type Replica, serves, type Serving } from '../state/replicas.ts';
import { lossOf } from './lost-revisions.ts';
import { inForceFindings, mergeAdvice } from './policy-in-force.ts';

/** If no replica remembers revisions, only the running policy service knows that the policy has lost one. */
const READ_LOG_FIRST =
  'If the policy service runs, read its log before you restart it. It may be refusing an old copy of the policy. After a restart it would accept that copy, and allow again what was revoked since.';

/**
 * The replicas that show the digest of the policy in force. Machines that have left fleet.toml count only if no listed
 * replica shows one.
 */
export function replicasShowingPolicy({ replicas, leaving }: Picture): readonly Serving[] {
  const withDigest = (some: readonly Replica[]): Serving[] => some.filter(serves).filter((one) => one.policyDigest);
  const listed = withDigest(replicas);
  return listed.length > 0 ? listed : withDigest(leaving);
}

/**
 * Reports where the workstation's policy is not the one in force, or cannot be compared with it. It also reports what
 * the policy should not allow: retired and unknown KMSs, leaked versions, and app epochs that have gone back.
 */
export function* policyFindings(picture: Picture): Iterable<Finding> {
  const { store, unreadDatabase } = picture;
  const replicasWithDigest = replicasShowingPolicy(picture);
  // judge/revisions.ts reports a lost revision, which explains why the replicas show no policy or another one.
  const isRevisionLost = lossOf(picture) !== null;
  const notShownFinding = replicasWithDigest.length === 0 && !isRevisionLost ? policyNotShownFinding(picture) : null;
  if (unreadDatabase !== null && !(isRevisionLost && picture.isDatabaseEmpty))
    yield finding('POLICY_SILENT', '', unreadDatabase);
  if (notShownFinding !== null) yield notShownFinding;
  if (store !== null && !isRevisionLost) {
    yield* inForceFindings(store, replicasWithDigest);
    yield* store.problems.map((text) => finding('POLICY_MISTAKE', store.path, `${store.path}: ${text}`));
  }
  yield* lostRevocations(picture);
  if (isFolderBehindPolicy(picture)) yield finding('NOTE', '', OLD_FOLDER_NOTE);
  yield* foreignKmsFindings(picture);
  if (store?.revision.number === 0) yield noRevisionNote(store.path);
  yield* picture.rolledBackApps.map(rolledBackFinding);
  if (store === null) yield* differingPolicyFindings(replicasWithDigest);
  yield* missingDigestFindings(picture, isRevisionLost || notShownFinding?.code === 'POLICY_SILENT');
}

/** The finding of `policyFindings` which says that replicas decide by another policy than the file, if there is one. */
export function fileDifferences(picture: Picture): Finding[] {
  const { store } = picture;
  if (store === null || store.isDatabase || lossOf(picture) !== null) return [];
  return [...inForceFindings(store, replicasShowingPolicy(picture))];
}

/**
 * Explains why no replica shows the digest of its policy. Returns null where that is no fault: there is no policy file
 * to compare, the fleet has never served a root, its policy has no digest, or no replica serves and --without was
 * given.
 */
function policyNotShownFinding({ store, replicas, leaving, without, newestServed }: Picture): Finding | null {
  const serving = [...replicas, ...leaving].filter(serves);
  const isNewFleet = newestServed < 0;
  // Another party's policy service never shows a digest.
  const hasNoDigest = serving.some(({ policyDigest }) => policyDigest === '');
  if (store === null || isNewFleet || hasNoDigest) return null;
  if (serving.length > 0) return unreachablePolicyFinding(store, serving);
  // With --without, the operator has said that replicas are lost.
  return without.length > 0 ? null : noReplicaToAskFinding(store, leaving[0] ?? replicas[0]);
}

/** The sentence which says that this policy could not be compared with the policy in force. */
const notComparedSentence = (store: Store): string =>
  `no replica shows the policy in force, so it is not known whether ${store.path} is up to date.`;

/**
 * The finding for replicas that serve, but get no answer from their policy. If the policy has revisions, the service
 * may be refusing an old copy on purpose, so the operator is warned before restarting it.
 */
function unreachablePolicyFinding(store: Store, serving: readonly Serving[]): Finding {
  const isNumbered = store.revision.number > 0;
  return finding('POLICY_SILENT', '', [
    notComparedSentence(store),
    'The replicas that can be asked get no usable answer from their policy.',
    ...firstPolicyFailure(serving),
    'Check that the policy service runs.',
    ...(isNumbered ? [READ_LOG_FIRST] : []),
  ]);
}

/** Quotes the first replica whose check of its policy has failed, if there is one. */
function firstPolicyFailure(serving: readonly Serving[]): string[] {
  for (const { name, port } of serving) {
    const failed = port?.status.checks.find((check) => check.name === 'policy' && check.status === 'failed');
    if (failed !== undefined) return [`${name} says: ${failed.detail.replace(/\.?$/, '.')}`];
  }
  return [];
}

/** The finding for a fleet in which no replica serves, so that none can show the policy in force. */
function noReplicaToAskFinding(store: Store, replica: Replica | undefined): Finding {
  const ifAllAreLost = store.isDatabase
    ? 'If no replica can be started or restored, add --without <name> for each.'
    : `If no replica can be started or restored, fetch the policy service's file. ${mergeAdvice(store.path)} Then add --without <name> for each lost replica.`;
  return finding('POLICY_NOT_SHOWN', replica?.name ?? '', [
    notComparedSentence(store),
    `No replica can be asked for its policy. Start or restore a replica: see docs/guides/disaster-recovery.md. ${ifAllAreLost}`,
  ]);
}

function noRevisionNote(path: string): Finding {
  const text = `${path} has no revision, so an old copy can undo a revocation: see "Number the policy" in docs/guides/policy-service.md.`;
  return finding('NOTE', path, text);
}

/** Reports an application whose entry in the policy has lost an app epoch or a leak record that has been in force. */
function rolledBackFinding({ appId, appEpoch, leak, highest }: RolledBackApp): Finding {
  const blocked = leak ? `, with a leak record that blocks ${leak.composeHashes.join(', ')}` : '';
  return finding('POLICY_WENT_BACK', appId, [
    `the policy's entry of ${appId} has lost an app epoch or a leak record: app epoch ${appEpoch} has been in force${blocked}.`,
    `Repeat the lost edits. If you have backups, the policies in backups/ may show them. After a leak, you can instead run \`dstack fleet rotate --leaked --app ${appId} --to ${highest + 1}\`, which gives new keys and blocks the versions that it finds.`,
    `If you went back to the earlier entry on purpose, confirm that on every replica with \`dstack kms epochs rollback --app-id ${appId} --app-epoch <the policy's app epoch> --admin <the replica's admin address> --root-ca ${CURRENT_CA}\`, and run \`dstack fleet backup\`. Never go back to keys that have leaked. See "Going back on purpose" in docs/reference/rotation-by-hand.md.`,
    'If every replica says that there is nothing to confirm, see "The record of app epochs" in docs/reference/fleet-file.md.',
  ]);
}

/** Compares the replicas' policies with each other, where no file or database can be read. */
function* differingPolicyFindings([first, ...others]: readonly Serving[]): Iterable<Finding> {
  for (const { name } of others.filter(({ policyDigest }) => policyDigest !== first?.policyDigest))
    yield finding(
      'POLICIES_DIFFER',
      name,
      `${name}: its policy differs from that of ${first?.name}. Compare the files before you copy one, or a revocation may be lost`,
    );
}

/**
 * Reports each replica that shows no digest of its policy. The digest is "" if the policy has none, and null if the
 * policy has not answered that replica.
 * @param isCauseReported true if another finding already says why the policy gives no answer
 */
function* missingDigestFindings(picture: Picture, isCauseReported: boolean): Iterable<Finding> {
  // If another replica gets an answer, the fault lies with this replica. Otherwise the policy itself is unreachable.
  const code = replicasShowingPolicy(picture).length > 0 ? 'NOT_READY' : 'POLICY_SILENT';
  const replicas = picture.replicas.filter(answersOnAdminPort);
  if (replicas.some(({ policyDigest }) => policyDigest === '') && !namesAppsOnChain(picture.fleet))
    yield finding(
      'POLICY_NOT_CHECKED',
      POLICY,
      isOnChain(picture.fleet)
        ? `The contracts of applications were not read. Name each in a table [app.<name>] with its id. Or check what they allow with \`dstack chain check --app-id\`, and give \`dstack fleet status\` the option --without ${POLICY}.`
        : `The policy has no digest (a hash of its content), which is normal for a third-party policy service. So only the policy's address was compared, and not what the policy allows. Check that yourself, and give \`dstack fleet status\` the option --without ${POLICY}.`,
    );
  for (const { name, policyDigest } of replicas)
    if (policyDigest === null && !isCauseReported)
      yield finding(code, name, `${name}: it gets no answer from its policy. Check that it can reach the policy`);
}

/** The measurements that this policy allows for a KMS, and that none of these machines has. */
function allowedMeasurementsNotAmong(machines: readonly Machine[], policy: PolicyParts | undefined): string[] {
  const known = machines.flatMap(measurementsOf);
  const allowed = new Set(policy?.kms?.mrAggregated);
  return [...allowed].filter((one) => !known.includes(one));
}

/** The measurements that the policy allows for a KMS, and that no machine of this folder has or had. */
export function unknownMeasurements({ machines, replicas, retired, store }: Picture): string[] {
  return allowedMeasurementsNotAmong([...machines, ...replicas, ...retired], store?.parts);
}

/**
 * Reports each KMS that the policy allows and the fleet's folder does not know. It is only a note if the operator has
 * acknowledged that measurement with --without.
 */
function* foreignKmsFindings(picture: Picture): Iterable<Finding> {
  for (const measurement of unknownMeasurements(picture))
    yield picture.acknowledged.includes(measurement)
      ? finding(
          'NOTE',
          '',
          `The policy also allows the KMS ${measurement}. You have declared with --without that this KMS is not of this fleet, so this command does not check it, and gives it no new root.`,
        )
      : unknownKmsFinding(picture.fleet, measurement);
}

/** True if the policy's current root is later than every root that the fleet's folder has verified. */
export function isFolderBehindPolicy({ store, roots }: Picture): boolean {
  return roots.length > 0 && (store?.parts.general?.currentRootEpoch ?? 0) >= roots.length;
}

const OLD_FOLDER_NOTE =
  'This folder has not verified the current root of the policy, so it may be an old copy, and the problems below may not be real. If a colleague has rotated the root, use their folder, and change nothing from this one.';

export function unknownKmsFinding(fleet: Picture['fleet'], measurement: string): Finding {
  return finding(
    'UNKNOWN_KMS',
    measurement,
    `the policy allows the KMS ${measurement}, which this folder does not know. That KMS would stop serving when a new root is activated. If a colleague has added it, get their copy of the folder. If nobody needs it, remove it with \`${kmsCommand(fleet, 'revoke', [measurement])}\`, since it can get the root keys. If it belongs elsewhere, add --without ${measurement}. In a planned rotation, you must then bring the new root to that KMS yourself: see step 4 of "The root" in docs/reference/rotation-by-hand.md`,
  );
}

/** The fleet's folder remembers only some revocations. If the policy has lost one of those, it may have lost others. */
const oldCopyAdvice = (command: string): string =>
  `The policy may be an old copy that lacks other revocations too, so put the newest one back. If there is no newer one, repeat every lost revocation, and run \`${command}\``;

/** The revocations that the fleet's folder remembers, and that the policy lacks. */
export function lostRevocations(picture: Picture): Finding[] {
  const { store } = picture;
  return store === null ? [] : [...retiredKmsFindings(picture, store), ...leakedVersionFindings(picture, store)];
}

/** Reports each measurement that the policy still allows, and that only a retired machine has. */
function* retiredKmsFindings({ machines, replicas, retired }: Picture, { path, parts }: Store): Iterable<Finding> {
  for (const measurement of allowedMeasurementsNotAmong([...machines, ...replicas], parts)) {
    const machine = retired.find((one) => measurementsOf(one).includes(measurement));
    if (machine === undefined) continue;
    const command = `dstack policy revoke-kms --measurement ${measurement} --policy ${shellWord(path)}`;
    const text = `the policy allows the retired KMS ${machine.name}. ${oldCopyAdvice(command)}`;
    yield finding('RETIRED_KMS_ALLOWED', machine.name, text, command);
  }
}

/** Reports each version that the policy allows, although it was revoked after the leak of a root. */
function* leakedVersionFindings({ leakedVersions }: Picture, { path, parts }: Store): Iterable<Finding> {
  const leaked = new Set(leakedVersions);
  for (const { appId, hash } of versionsIn(parts)) {
    if (!leaked.has(hash)) continue;
    const command = `dstack policy revoke --compose-hash ${hash} --policy ${shellWord(path)}`;
    const text = `the policy allows a version of ${appId} from before a leak. ${oldCopyAdvice(command)}`;
    yield finding('LEAKED_VERSION_ALLOWED', appId, text, command);
  }
}
