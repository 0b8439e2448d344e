// An application's leak record blocks the versions that the saved logs showed when the record was made. The logs may
// show more versions by now, so `dstack fleet status` gathers them again.
import { byApp, servedBeforeMark } from '../../../kms/audit/log-history.ts';
import { NO_LEAK } from '../../../kms/epochs/app-leak.ts';
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import { pastOfApp, type PolicyPast, readPast } from '../../policy/past.ts';
import { knownAppEpochs } from '../state/app-epochs.ts';
import { appStateOn } from '../rotation/app-state.ts';
import { recordsOf } from '../../shared/fleet-folder/records.ts';
import type { AwaitingLogs, LeakedApp, LeakRecord, Picture } from '../state/picture.ts';
import { answersOnAdminPort, type Replica } from '../state/replicas.ts';
import type { Run } from '../run.ts';
import { retiredWithPartialCopy, savedFacts } from '../logs/saved-logs.ts';
import { unsavedBefore } from '../logs/unsaved-logs.ts';

/** Adds to a picture what the saved logs and the history of a database show about earlier leaks. */
export async function withPastLeaks(run: Run, picture: Picture): Promise<Picture> {
  const { fleet, store: file } = picture;
  const hasHadLeak = picture.firstSafeEpoch > 0 || (file !== null && recordsInPolicy(file.parts).length > 0);
  // A long history is costly to read, and says nothing new before the first leak.
  const past = hasHadLeak && file !== null ? await readPast(fleet.policy) : null;
  const leakedApps = await gatherLeakedApps(run, picture, past);
  const needsLogs = (hasHadLeak || leakedApps.length > 0) && past?.isWhole !== true;
  return {
    ...picture,
    leakedApps,
    awaitingLogs: await versionsAwaitingLogs(run, picture, past),
    leakedVersions: [...new Set([...picture.leakedVersions, ...(past?.leakedVersions ?? [])])],
    uncheckedLeaks: recordsOf(fleet).uncheckedLeaks,
    partialLogs: needsLogs ? await retiredWithPartialCopy(fleet) : [],
  };
}

/** The versions that a restored policy had under a leaked app epoch, while a log of that time is not saved. */
async function versionsAwaitingLogs(run: Run, picture: Picture, past: PolicyPast | null): Promise<AwaitingLogs[]> {
  const replicas = [...picture.replicas, ...picture.leaving];
  const awaiting: AwaitingLogs[] = [];
  for (const [appId, { versions, highestAppEpoch }] of past?.apps ?? [])
    for (const [composeHash, { repairedAt }] of versions) {
      const names = repairedAt === 0 ? [] : await unsavedBefore(run, replicas, new Date(repairedAt));
      if (names.length > 0) awaiting.push({ appId, composeHash, names, nextAppEpoch: highestAppEpoch + 1 });
    }
  return awaiting;
}

/**
 * For each application with a leak record, gathers the versions and rollbacks that the saved logs and the history show. The
 * records come from the policy file, or else from the replicas.
 */
async function gatherLeakedApps(
  run: Run,
  { fleet, store: file, replicas }: Picture,
  past: PolicyPast | null,
): Promise<LeakedApp[]> {
  const logsByDisk = await savedFacts(fleet);
  const versions = logsByDisk.flat().flatMap((facts) => facts.of('version'));
  const rollbacks = logsByDisk.flat().flatMap((facts) => facts.of('rollback'));
  const appIdsLeakedInLogs = versions.filter(({ first }) => first.leakedAppEpoch !== NO_LEAK).map(({ appId }) => appId);
  const records = file ? recordsInPolicy(file.parts) : await recordsOnReplicas(run, replicas, appIdsLeakedInLogs);
  const known = knownAppEpochs(fleet);
  return records.map(({ appId, lastLeaked, highest, allowed }) => {
    const history = pastOfApp(past, appId);
    const inLogs = logsByDisk.flatMap((logs) => servedBeforeMark(logs.map(byApp), appId, lastLeaked ?? NO_LEAK));
    const onlyInHistory = [...history.versions]
      .map(([composeHash, { lowestAppEpoch }]) => ({ composeHash, firstEpoch: lowestAppEpoch }))
      .filter(({ firstEpoch }) => firstEpoch <= (lastLeaked ?? NO_LEAK))
      .filter(({ composeHash }) => !inLogs.some((one) => one.composeHash === composeHash));
    const allowedEver = [...history.versions].map(([composeHash, version]) => ({ composeHash, ...version }));
    return {
      appId,
      lastLeaked,
      allowed,
      highest: Math.max(highest, known.get(appId)?.highest ?? 0, history.highestAppEpoch),
      earlier: [...inLogs, ...onlyInHistory],
      served: [...versions.filter((version) => version.appId === appId), ...allowedEver],
      rollbacks: rollbacks.filter((rollback) => rollback.appId === appId).map(({ to }) => to),
    };
  });
}

/**
 * The leak record of each application that has one in this policy, with the versions that are allowed and not blocked.
 */
function recordsInPolicy({ apps }: PolicyParts): LeakRecord[] {
  const records: LeakRecord[] = [];
  for (const [appId, entry] of apps ?? []) {
    if (typeof entry === 'string' || entry.leak === undefined) continue;
    const { leak, composeHashes, currentAppEpoch } = entry;
    const allowed = composeHashes.filter((hash) => !leak.composeHashes.includes(hash));
    records.push({ appId, lastLeaked: leak.appEpoch, highest: currentAppEpoch, allowed });
  }
  return records;
}

/**
 * Asks the replicas for the leak records of these applications, where there is no policy file to read. It takes the
 * highest epochs that any replica names. `lastLeaked` is null if no replica has answered.
 */
async function recordsOnReplicas(
  run: Run,
  replicas: readonly Replica[],
  appIds: readonly string[],
): Promise<LeakRecord[]> {
  const records: LeakRecord[] = [];
  for (const appId of new Set(appIds)) {
    const answers = replicas.filter(answersOnAdminPort).map((one) => appStateOn(run, one, appId).catch(() => null));
    const states = (await Promise.all(answers)).filter((state) => state !== null);
    const lastLeaked = states.length === 0 ? null : Math.max(...states.map((state) => state.lastLeaked));
    records.push({ appId, lastLeaked, highest: Math.max(0, ...states.map(({ epoch }) => epoch)), allowed: [] });
  }
  return records;
}
