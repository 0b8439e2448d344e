import { byApp, servedBeforeMark } from '../../kms/audit/log-history.js';
import { NO_LEAK } from '../../kms/epochs/app-leak.js';
import type { CommandResult } from '../command-result.js';
import { table } from '../table.js';
import { knownAppEpochs } from './app-epochs.js';
import { stateOn } from './app-state.js';
import { noteCurrentRoot, SOUND } from './demand.js';
import { about, type Finding, linesOf } from './finding.js';
import { causesIn, judge } from './judge.js';
import { uncheckedLeaks } from './leak-file.js';
import { type MarkedApp, observe, type Picture, withDetails } from './picture.js';
import { isAdministered, newestHeld, type Replica, serves } from './replicas.js';
import type { Run } from './run.js';
import { logGaps, savedFacts } from './saved-logs.js';

/** `dstack fleet status`. */
export async function status(run: Run): Promise<CommandResult> {
  const picture = await withDetails(await observe(run));
  const leaks = { markedApps: await markedApps(run, picture), uncheckedLeaks: uncheckedLeaks(run.fleet) };
  const all = [...judge({ ...picture, ...leaks }), ...(await logGaps(run.fleet))];
  const remarks = about(all, 'unchecked', 'note');
  const findings = all.filter((one) => !remarks.includes(one));
  const risks = about(all, 'risk');
  const isSound = about(all, ...SOUND).length === 0;
  if (isSound) await noteCurrentRoot(picture);
  const isPrepared =
    isSound && picture.replicas.filter(isAdministered).some((one) => newestHeld(one) > picture.newestServed);
  const commands = [
    ...about(findings, 'leak', ...SOUND, 'plan').map(({ command }) => command),
    ...(isSound ? findings.map(({ command }) => command) : []),
    ...(isPrepared ? ['dstack fleet rotate --activate'] : []),
  ];
  const next = commands.find((command) => command?.startsWith('dstack fleet ')) ?? null;
  const causes = causesIn(picture, all);
  const shown = (some: readonly Finding[]): Finding[] => some.filter((one) => causes.includes(one));
  const problems = shown(findings)
    .filter((one) => !risks.includes(one))
    .map((one) => linesOf([one]).join(' '));
  const notes = [
    ...run.without.map((name) => `${name} was left out.`),
    ...linesOf(shown(remarks)),
    ...shown(risks).map(({ text }) => `Warning: ${text}.`),
    ...(causes.length < all.length
      ? ['Other findings may follow from the policy, and are left out. --json has all problems.']
      : []),
  ];
  const rows = picture.replicas.map(rowOf);
  return {
    text: [
      ...table([
        ['replica', 'state', 'release', 'root', 'holds', 'policy', 'host', 'revision'],
        ...rows.map((row) =>
          Object.values({ ...row, host: row.host?.slice(0, 12) }).map((cell) => String(cell ?? '-')),
        ),
      ]),
      '',
      ...notes,
      ...(problems.length === 0 && about(all, 'unchecked').length > 0
        ? ['Not everything could be checked: see above.']
        : []),
      ...(problems.length === 0
        ? [`No ${risks.length > 0 ? 'other ' : ''}problem was found.`]
        : problems.map((text) => `PROBLEM: ${text}`)),
      ...(next === null ? [] : [`Next: ${next}`]),
    ],
    json: { replicas: rows, problems, notes, next, findings },
    status: problems.length === 0 ? 0 : 1,
  };
}

function rowOf(replica: Replica) {
  const serving = serves(replica) ? replica : null;
  return {
    name: replica.name,
    state: serving?.isReady === false ? 'not ready' : replica.state,
    release: serving?.port?.status.version ?? null,
    rootEpoch: serving?.rootEpoch ?? null,
    newestRootEpoch: serving === null || serving.port?.roots[0]?.state === 'unknown' ? null : newestHeld(serving),
    policy: serving?.policyDigest?.slice(0, 12) || null,
    host: serving?.host ?? null,
    revision: serving?.revision?.number ?? null,
  };
}

// A mark bars the versions that the saved logs showed when it was made. They may show more since.
async function markedApps(run: Run, { fleet, files: [file], replicas }: Picture): Promise<MarkedApp[]> {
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
  return marks.map(({ appId, marked, highest, allowed }) => ({
    appId,
    marked,
    allowed,
    highest: Math.max(highest, known.get(appId)?.highest ?? 0),
    earlier: logs.flatMap((facts) => servedBeforeMark(facts.map(byApp), appId, marked ?? NO_LEAK)),
    served: versions.filter((version) => version.appId === appId),
    rollbacks: rollbacks.flatMap((rollback) => (rollback.appId === appId ? rollback.to : [])),
  }));
}
