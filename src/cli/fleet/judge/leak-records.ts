// Has a version from before a leak escaped its revocation?
import { BACKUP, type Finding, finding } from '../finding.ts';
import { partialCopyText } from '../leak/open-leak.ts';
import type { LeakedApp, Picture } from '../state/picture.ts';

/** A version from before an application's leak that has had the new keys, or that the policy still allows. */
interface EscapedVersion {
  readonly composeHash: string;
  readonly hasHadNewKeys: boolean;
}

/**
 * Reports each version from before an application's leak that has had the new keys, or could get them. It also reports
 * where that is not known, because audit records were missing or no replica has shown the leak record.
 */
export function* leakRecordFindings(picture: Picture): Iterable<Finding> {
  const { fleet, leakedApps = [], awaitingLogs = [], uncheckedLeaks = [], partialLogs = [] } = picture;
  for (const name of partialLogs)
    yield finding(
      'NOT_CHECKED',
      name,
      `Versions from before a leak were not fully checked, since ${partialCopyText(fleet, name)}`,
    );
  for (const { appId, composeHash, names, nextAppEpoch } of awaitingLogs)
    yield finding(
      'NOT_CHECKED',
      appId,
      `The restored policy allowed version ${composeHash} of ${appId} under a leaked app epoch. Only the audit logs show whether a replica has served that, and this folder may lack those of ${names.join(', ')}. Run \`${BACKUP}\` with every replica, and then this command again. If such a log is lost, and its machine was running during the outage, run \`dstack fleet rotate --leaked --app ${appId} --to ${nextAppEpoch}\`, which blocks that version.`,
    );
  for (const path of uncheckedLeaks)
    yield finding('VERSIONS_UNKNOWN', path, [
      'Audit records were missing during the steps after a leak, so a version from before the leak might not be blocked. Never allow such a version.',
      `Check in your own records that the policy has allowed no version from before the leak at any time since the leak, and then delete ${path}. If the policy has allowed such a version, treat that as a new leak.`,
    ]);
  for (const app of leakedApps) {
    const { appId, lastLeaked } = app;
    if (lastLeaked === null)
      yield finding(
        'NOT_CHECKED',
        appId,
        `No replica has answered the request for the leak record of ${appId}, so it was not checked whether a version from before that leak has received the new keys.`,
      );
    else for (const version of escapedVersions(app, lastLeaked)) yield escapeFinding(app, version);
  }
}

/**
 * The versions that were served before the leak was recorded, and that have had a later app epoch or are still allowed.
 * @param lastLeaked the last app epoch that has leaked
 */
function* escapedVersions(
  { earlier: servedBeforeLeakRecord, served, allowed, rollbacks }: LeakedApp,
  lastLeaked: number,
): Iterable<EscapedVersion> {
  const withNewKeys = new Set(served.filter((one) => one.highestAppEpoch > lastLeaked).map((one) => one.composeHash));
  // After a confirmed rollback to a safe app epoch, a version whose first keys were of a safe app epoch does not count
  // as one from before the leak. A KMS applies the same rule.
  const hasConfirmedRollback = rollbacks.some((to) => to > lastLeaked);
  for (const { composeHash, firstEpoch } of servedBeforeLeakRecord) {
    if (hasConfirmedRollback && firstEpoch > lastLeaked) continue;
    const hasHadNewKeys = withNewKeys.has(composeHash);
    if (hasHadNewKeys || allowed.includes(composeHash)) yield { composeHash, hasHadNewKeys };
  }
}

/** Reports a version from before the leak, and advises a rotation to the first app epoch that has never been used. */
function escapeFinding({ appId, lastLeaked, served, highest }: LeakedApp, version: EscapedVersion): Finding {
  const highestUsed = served.reduce((most, { highestAppEpoch }) => Math.max(most, highestAppEpoch), highest);
  const command = `dstack fleet rotate --leaked --app ${appId} --to ${highestUsed + 1}`;
  const escape = version.hasHadNewKeys
    ? `could also get the keys of a later app epoch than ${lastLeaked}, the last one that leaked`
    : 'the policy still allows that version';
  const text = [
    `Version ${version.composeHash} of ${appId} was in use before that application's leak was recorded, and ${escape}.`,
    `The thief can pose as that version, and so may have the new keys too. Run \`${command}\`.`,
  ];
  return finding('VERSION_FROM_BEFORE_LEAK', appId, text, command);
}
