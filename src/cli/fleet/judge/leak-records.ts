// Has a version from before a leak escaped its revocation?
import { type Finding, finding } from '../finding.js';
import type { LeakedApp, Picture } from '../picture.js';

/** A version from before an application's leak that has had the new keys, or that the policy still allows. */
interface EscapedVersion {
  readonly composeHash: string;
  readonly hasHadNewKeys: boolean;
}

export function* leakRecordFindings({ leakedApps = [], uncheckedLeaks = [] }: Picture): Iterable<Finding> {
  for (const path of uncheckedLeaks)
    yield finding('VERSIONS_UNKNOWN', path, [
      'Audit records were missing during the steps after a leak, so a version from before the leak may not be blocked. Never allow such a version.',
      `Check in your own records that none was allowed since the leak, and then delete ${path}. If one was allowed, treat that as a new leak.`,
    ]);
  for (const app of leakedApps) {
    const { appId, lastLeaked } = app;
    if (lastLeaked === null)
      yield finding('NOT_CHECKED', appId, `No replica has shown the leak record of ${appId}, so it was not checked.`);
    else for (const version of escapedVersions(app, lastLeaked)) yield escapeFinding(app, version);
  }
}

function* escapedVersions(
  { earlier, served, allowed, rollbacks }: LeakedApp,
  lastLeaked: number,
): Iterable<EscapedVersion> {
  const withNewKeys = new Set(served.filter((one) => one.highestAppEpoch > lastLeaked).map((one) => one.composeHash));
  // As in a KMS, a confirmed rollback to an epoch after the leak clears the versions that began after the leak.
  const hasConfirmedRollback = rollbacks.some((to) => to > lastLeaked);
  for (const { composeHash, firstEpoch } of earlier) {
    if (hasConfirmedRollback && firstEpoch > lastLeaked) continue;
    const hasHadNewKeys = withNewKeys.has(composeHash);
    if (hasHadNewKeys || allowed.includes(composeHash)) yield { composeHash, hasHadNewKeys };
  }
}

function escapeFinding({ appId, lastLeaked, served, highest }: LeakedApp, version: EscapedVersion): Finding {
  const highestUsed = served.reduce((most, { highestAppEpoch }) => Math.max(most, highestAppEpoch), highest);
  const command = `dstack fleet rotate --leaked --app ${appId} --to ${highestUsed + 1}`;
  const escape = version.hasHadNewKeys ? `has had a later app epoch than ${lastLeaked}` : 'the policy allows it';
  const text = [
    `Version ${version.composeHash} of ${appId} was served before that application's leak, and ${escape}.`,
    `The thief may have the new keys too. Run \`${command}\`.`,
  ];
  return finding('VERSION_FROM_BEFORE_LEAK', appId, text, command);
}
