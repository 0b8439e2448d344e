// Has a version from before a leak escaped its revocation?
import { type Finding, finding } from '../finding.js';
import type { MarkedApp, Picture } from '../picture.js';

export function* markFindings({ markedApps = [], uncheckedLeaks = [] }: Picture): Iterable<Finding> {
  for (const path of uncheckedLeaks)
    yield finding('VERSIONS_UNKNOWN', path, [
      'Audit records were missing during the steps after a leak, so an earlier version may not be barred. Never allow one.',
      `Check by your own records that none was allowed since the leak. If one was, treat that as a new leak. Then delete ${path}.`,
    ]);
  for (const app of markedApps) {
    const { appId, marked, served, highest } = app;
    if (marked === null) {
      yield finding('NOT_CHECKED', appId, `No replica has shown the leak mark of ${appId}, so it was not checked.`);
      continue;
    }
    const to = 1 + served.reduce((last, { highestAppEpoch }) => Math.max(last, highestAppEpoch), highest);
    const command = `dstack fleet rotate --leaked --app ${appId} --to ${to}`;
    for (const [hash, how] of pastMark(app, marked)) {
      const text = [
        `Version ${hash} of ${appId} was served before that application's leak, and ${how}.`,
        `The thief may have the new keys too. Run \`${command}\`.`,
      ];
      yield finding('VERSION_FROM_BEFORE_LEAK', appId, text, command);
    }
  }
}

function* pastMark({ earlier, served, allowed, rollbacks }: MarkedApp, marked: number): Iterable<[string, string]> {
  const later = new Set(served.flatMap((one) => (one.highestAppEpoch > marked ? one.composeHash : [])));
  // As in a KMS, a confirmed rollback that keeps the mark clears the versions that began with a later epoch.
  const isConfirmed = rollbacks.some((to) => to > marked);
  for (const { composeHash, firstEpoch } of earlier) {
    if (isConfirmed && firstEpoch > marked) continue;
    if (later.has(composeHash)) yield [composeHash, `has had a later app epoch than ${marked}`];
    else if (allowed.includes(composeHash)) yield [composeHash, 'the policy allows it'];
  }
}
