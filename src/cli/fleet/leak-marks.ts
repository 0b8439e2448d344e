// A mark bars the versions that the saved logs showed when it was made. They may show more since.
import { servedBeforeMark } from '../../kms/audit/log-history.js';
import { NO_LEAK } from '../../kms/epochs/app-leak.js';
import { knownAppEpochs } from './app-epochs.js';
import type { MarkedApp, Picture } from './picture.js';
import { isAdministered } from './replicas.js';
import { stateOn } from './rotate-app.js';
import type { Run } from './run.js';
import { savedFacts } from './saved-logs.js';

export async function markedApps(run: Run, { fleet, files: [file], replicas }: Picture): Promise<MarkedApp[]> {
  const logs = await savedFacts(fleet);
  const versions = logs.flat().flatMap((facts) => facts.of('version'));
  const rollbacks = logs.flat().flatMap((facts) => facts.of('rollback'));
  const marks: Pick<MarkedApp, 'appId' | 'marked' | 'highest' | 'allowed'>[] = [];
  for (const [appId, entry] of file?.parts.apps ?? []) {
    if (typeof entry === 'string' || entry.leak === undefined) continue;
    const { leak, composeHashes, currentAppEpoch } = entry;
    const allowed = composeHashes.filter((hash) => !leak.composeHashes.includes(hash));
    marks.push({ appId, marked: leak.appEpoch, highest: currentAppEpoch, allowed });
  }
  // Without a policy file, the replicas say whether a mark in the logs still stands.
  const underMark = file ? [] : versions.filter(({ first }) => first.leakedAppEpoch !== NO_LEAK);
  for (const appId of new Set(underMark.map((version) => version.appId))) {
    const asked = replicas.filter(isAdministered).map((one) => stateOn(run, one, appId).catch(() => []));
    const states = (await Promise.all(asked)).flat();
    const marked = states.length === 0 ? null : Math.max(...states.map(({ lastLeaked }) => lastLeaked));
    marks.push({ appId, marked, highest: Math.max(0, ...states.map(({ epoch }) => epoch)), allowed: [] });
  }
  const known = knownAppEpochs(fleet);
  const apps = marks.map(async ({ appId, marked, highest, allowed }) => ({
    appId,
    marked,
    allowed,
    highest: Math.max(highest, known.get(appId)?.highest ?? 0),
    earlier: (await Promise.all(logs.map((facts) => servedBeforeMark(facts, appId, marked ?? NO_LEAK)))).flat(),
    served: versions.filter((version) => version.appId === appId),
    rollbacks: rollbacks.flatMap((rollback) => (rollback.appId === appId ? rollback.to : [])),
  }));
  return Promise.all(apps);
}
