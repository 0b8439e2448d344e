// One cause often fails several checks. These functions shorten a report for people to the findings that name causes.
// No decision depends on them, and the JSON of `status` has every problem.
import { withRemedies } from '../../remedies.ts';
import { type Code, type Fact, factOf, type Finding } from '../finding.ts';
import { isReplacingRoot } from '../leak/open-leak.ts';
import type { Picture } from '../state/picture.ts';
import { answersOnAdminPort, serves } from '../state/replicas.ts';
import { isRefusedByPolicy, textOfCheck } from './health.ts';
import { isFolderBehindPolicy } from './policy.ts';

/** These codes say that the replicas get no usable answer from their policy. */
const POLICY_FAILURES: readonly Code[] = ['REVISION_LOST', 'POLICY_BEHIND', 'POLICY_SILENT'];
/** A finding about one of these facts is true whether or not the replica's policy answers. */
const INDEPENDENT_OF_POLICY: readonly Fact[] = ['leak', 'identity', 'reach', 'plan'];

interface Effects {
  /** The codes that follow from the cause, if their subject is the cause's replica. */
  readonly onSameReplica?: readonly Code[];
  /** The codes that follow from the cause, whatever their subject is. */
  readonly anywhere?: readonly Code[];
}

/** EPOCHS is reported by every peer of a replica that lacks a root, so it can follow on any replica. */
const EFFECTS: Partial<Record<Code, Effects>> = {
  OLD_FLEET_FILE: {
    anywhere: [
      'NEW_REPLICA',
      'NOT_RETIRED',
      'OUTDATED',
      'REPLACED',
      'OTHER_SETTINGS',
      'BACKUP_DUE',
      'CONTROL_NOT_SAVED',
    ],
  },
  KEYS_LOST: { anywhere: ['POLICY_NOT_SHOWN'] },
  NO_MACHINE_TO_RESTORE: { anywhere: ['POLICY_NOT_SHOWN'] },
  OTHER_MACHINE: { anywhere: ['POLICY_NOT_SHOWN'] },
  UNUSABLE: { anywhere: ['POLICY_NOT_SHOWN'] },
  ADMIN_PORT_FAILS: { anywhere: ['POLICY_NOT_SHOWN'] },
  OLD_ROOT: { anywhere: ['EPOCHS'] },
  OLD_COPY: { onSameReplica: ['NOT_READY', 'LOG_WENT_BACK'], anywhere: ['EPOCHS'] },
  LEAKED_ROOT: { onSameReplica: ['NO_ADMIN_PORT', 'NOT_READY'], anywhere: ['EPOCHS'] },
  RETIRED_KMS_ALLOWED: { anywhere: ['BACKUP_DUE'] },
  REVISION_LOST: {
    anywhere: ['BACKUP_DUE', 'NO_BACKUP', 'UNKNOWN_KMS', 'VERSION_FROM_BEFORE_LEAK', 'VERSION_ON_LEAKED_ROOT'],
  },
  POLICY_DIFFERS: { anywhere: ['BACKUP_DUE'] },
  POLICY_WENT_BACK: { onSameReplica: ['NOT_READY', 'EPOCHS'], anywhere: ['BACKUP_DUE'] },
  ROOT_MISSING: { onSameReplica: ['NOT_READY'], anywhere: ['EPOCHS'] },
  ROOT_NOWHERE: { onSameReplica: ['NOT_READY'], anywhere: ['EPOCHS', 'BACKUP_DUE'] },
  OUTDATED: { onSameReplica: ['OTHER_SETTINGS'] },
  REPLACED: { onSameReplica: ['OTHER_SETTINGS'] },
};

/** The command that replaces a leaked root corrects these itself, and LEAK_OPEN names that command. */
const STEPS_AFTER_LEAK: readonly Code[] = [
  'NEW_REPLICA',
  'WAITING_FOR_KEYS',
  'NOT_RETIRED',
  'BACKUP_DUE',
  'CONTROL_NOT_SAVED',
];

/** Drops each finding that may only follow from another one. */
export function withoutEffects(picture: Picture, findings: readonly Finding[]): readonly Finding[] {
  const remaining = withoutEffectsOfPolicyFailure(picture, findings);
  return remaining.filter(
    (one) =>
      !isStepAfterLeak(picture, one) &&
      !(one.code === 'UNKNOWN_KMS' && isFolderBehindPolicy(picture)) &&
      !remaining.some(
        (cause) =>
          followsFrom(cause, one) || repeatsRefusal(picture, cause, one) || followsFromOldPolicy(picture, cause, one),
      ),
  );
}

function followsFrom(cause: Finding, { code, subject }: Finding): boolean {
  const { onSameReplica = [], anywhere = [] } = EFFECTS[cause.code] ?? {};
  return anywhere.includes(code) || (subject === cause.subject && onSameReplica.includes(code));
}

/**
 * True if both findings are about a replica that its policy refuses. Such a replica does not know the states of its
 * roots, and says so both in its checks and in its report on epochs.
 */
function repeatsRefusal({ replicas }: Picture, cause: Finding, { code, subject }: Finding): boolean {
  if (cause.code !== 'NOT_READY' || code !== 'EPOCHS' || cause.subject !== subject) return false;
  return replicas
    .filter(answersOnAdminPort)
    .some(({ name, port }) => name === subject && port.roots[0]?.state === 'unknown');
}

/**
 * True if the cause shows an old copy of the policy, and the other finding is what a replica makes of such a copy. It
 * passes on the complaint of its policy service, or the copy is from before it was allowed.
 */
function followsFromOldPolicy(
  { replicas, newerCopy }: Picture,
  cause: Finding,
  { code, subject, text }: Finding,
): boolean {
  // The copy brings the epochs back.
  if (cause.code === 'REVISION_LOST' && code === 'POLICY_WENT_BACK' && newerCopy !== null) return true;
  const replica = replicas.filter(answersOnAdminPort).find(({ name }) => name === subject);
  if (replica === undefined) return false;
  if (['POLICY_DIFFERS', 'POLICY_BEHIND', 'REVISION_LOST'].includes(cause.code) && code === 'WARNING')
    return replica.port.status.checks.some(
      (check) => check.name === 'policy' && text.endsWith(withRemedies(textOfCheck(check))),
    );
  const showsOldCopy = cause.code === 'REVISION_LOST' || cause.code === 'RETIRED_KMS_ALLOWED';
  return showsOldCopy && (code === 'NOT_READY' || code === 'EPOCHS') && isRefusedByPolicy(replica);
}

/** True if the finding only shows that the replacement of a leaked root is not finished. */
function isStepAfterLeak({ leak, replicas, newestServed }: Picture, { code, subject }: Finding): boolean {
  if (leak === null || !isReplacingRoot(leak)) return false;
  if (STEPS_AFTER_LEAK.includes(code)) return true;
  if (newestServed >= leak.rootEpoch) return false;
  // Until the activation, a new machine is not ready, and is not sent its admin token.
  const beforeActivation = replicas.filter(serves).filter(({ rootEpoch }) => rootEpoch < leak.rootEpoch);
  if (code === 'NO_BACKUP') return beforeActivation.length > 0;
  return (code === 'NOT_READY' || code === 'NO_ADMIN_PORT') && beforeActivation.some(({ name }) => name === subject);
}

/**
 * If replicas get no usable answer from their policy, this keeps the finding that says
 * so, and drops those that may only follow from it. These are most findings about such a replica and, if all serving
 * replicas are affected, the notes and what was not checked.
 */
export function withoutEffectsOfPolicyFailure({ replicas }: Picture, findings: readonly Finding[]): readonly Finding[] {
  const cause = findings.find(({ code }) => POLICY_FAILURES.includes(code));
  const serving = replicas.filter(serves);
  const namesWithoutPolicy = serving.filter(({ policyDigest }) => policyDigest === null).map(({ name }) => name);
  if (cause === undefined || namesWithoutPolicy.length === 0) return findings;
  const affectsAll = namesWithoutPolicy.length === serving.length;
  const followsFromCause = (one: Finding): boolean => {
    const fact = factOf(one);
    if (namesWithoutPolicy.includes(one.subject))
      return !INDEPENDENT_OF_POLICY.includes(fact) && one.code !== 'REVISION_MISSED';
    return affectsAll && (fact === 'unchecked' || fact === 'note');
  };
  return findings.filter((one) => one === cause || !followsFromCause(one));
}
