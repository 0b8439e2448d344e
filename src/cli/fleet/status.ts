import type { CommandResult } from '../command-result.js';
import { table } from '../table.js';
import { noteCurrentRoot, SOUND } from './demand.js';
import { about, factOf, type Finding, linesOf } from './finding.js';
import { causesIn, judge } from './judge.js';
import { uncheckedLeaks } from './leak-file.js';
import { gatherLeakedApps } from './leaked-apps.js';
import { observe, type Picture, withDetails } from './picture.js';
import { isAdministered, newestHeld, type Replica, serves } from './replicas.js';
import type { Run } from './run.js';
import { logGaps } from './saved-logs.js';

/** `dstack fleet status`. */
export async function status(run: Run): Promise<CommandResult> {
  const picture = await withDetails(await observe(run));
  const leaks = { leakedApps: await gatherLeakedApps(run, picture), uncheckedLeaks: uncheckedLeaks(run.fleet) };
  const all = [...judge({ ...picture, ...leaks }), ...(await logGaps(run.fleet))];
  if (isSound(all)) await noteCurrentRoot(picture);
  return reportOf(picture, all);
}

const isSound = (findings: readonly Finding[]): boolean => about(findings, ...SOUND).length === 0;
/** A remark says what was not checked, or what else is worth knowing. */
const isRemark = (one: Finding): boolean => factOf(one) === 'unchecked' || factOf(one) === 'note';
/** Only a problem changes the exit status. */
const isProblem = (one: Finding): boolean => !isRemark(one) && factOf(one) !== 'risk';

/** The fleet command to run next. Upkeep and activation are advised only for a sound fleet. */
function nextFleetCommand({ replicas, newestServed }: Picture, findings: readonly Finding[]): string | null {
  const commands = about(findings, 'leak', ...SOUND, 'plan').map(({ command }) => command);
  if (isSound(findings)) {
    commands.push(...findings.map(({ command }) => command));
    const isRootPrepared = replicas.filter(isAdministered).some((one) => newestHeld(one) > newestServed);
    if (isRootPrepared) commands.push('dstack fleet rotate --activate');
  }
  return commands.find((command) => command?.startsWith('dstack fleet ')) ?? null;
}

function reportOf(picture: Picture, all: readonly Finding[]): CommandResult {
  const findings = all.filter((one) => !isRemark(one));
  const next = nextFleetCommand(picture, findings);
  const shown = causesIn(picture, all);
  const problems = shown.filter(isProblem).map((one) => linesOf([one]).join(' '));
  const notes = [
    ...picture.without.map((name) => `${name} was left out.`),
    ...linesOf(shown.filter(isRemark)),
    ...about(shown, 'risk').map(({ text }) => `Warning: ${text}.`),
  ];
  if (shown.length < all.length)
    notes.push('Findings that may only follow from the failing policy are left out. --json has all problems.');
  const rows = picture.replicas.map(rowOf);
  const verdict = problems.length > 0 ? problems.map((text) => `PROBLEM: ${text}`) : noProblemLines(all);
  return {
    text: [...tableOf(rows), '', ...notes, ...verdict, ...(next === null ? [] : [`Next: ${next}`])],
    json: { replicas: rows, problems, notes, next, findings },
    status: problems.length === 0 ? 0 : 1,
  };
}

function noProblemLines(all: readonly Finding[]): string[] {
  const verdict = about(all, 'risk').length > 0 ? 'No other problem was found.' : 'No problem was found.';
  return about(all, 'unchecked').length > 0 ? ['Not everything could be checked: see above.', verdict] : [verdict];
}

function tableOf(rows: readonly ReturnType<typeof rowOf>[]): readonly string[] {
  const heading = ['replica', 'state', 'release', 'root', 'holds', 'policy', 'host', 'revision'];
  const shortened = rows.map((row) => ({ ...row, host: row.host?.slice(0, 12) }));
  return table([heading, ...shortened.map((row) => Object.values(row).map((cell) => String(cell ?? '-')))]);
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
