import type { CommandResult } from '../command-result.js';
import { table } from '../table.js';
import { noteCurrentRoot, SOUND } from './demand.js';
import { about, linesOf } from './finding.js';
import { judge } from './judge.js';
import { markedApps } from './leak-marks.js';
import { observe, withDetails } from './picture.js';
import { isAdministered, newestHeld, type Replica, serves } from './replicas.js';
import type { Run } from './run.js';
import { logGaps } from './saved-logs.js';

/** `dstack fleet status`. */
export async function status(run: Run): Promise<CommandResult> {
  const picture = await withDetails(await observe(run));
  const all = [...judge({ ...picture, markedApps: await markedApps(run, picture) }), ...(await logGaps(run.fleet))];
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
  const problems = findings.filter((one) => !risks.includes(one)).map((one) => linesOf([one]).join(' '));
  const notes = [
    ...run.without.map((name) => `${name} was left out.`),
    ...linesOf(remarks),
    ...risks.map(({ text }) => `Warning: ${text}.`),
  ];
  const rows = picture.replicas.map(rowOf);
  return {
    text: [
      ...table([
        ['replica', 'state', 'release', 'root', 'holds', 'policy', 'host'],
        ...rows.map((row) =>
          Object.values({ ...row, host: row.host?.slice(0, 12) }).map((cell) => String(cell ?? '-')),
        ),
      ]),
      '',
      ...notes,
      ...(problems.length === 0
        ? [`No ${risks.length > 0 ? 'other ' : ''}problem was found.`]
        : problems.map((text) => `PROBLEM: ${text}`)),
      ...(problems.length === 0 && about(all, 'unchecked').length > 0
        ? ['Not everything could be checked: see above.']
        : []),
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
  };
}
