// `dstack fleet status`. Each finding concerns one fact, which is a group of codes such as 'identity' or 'roots' (see
// finding.ts).
import type { CommandResult } from '../command-result.ts';
import { table } from '../table.ts';
import { WORKING_FLEET_FACTS, writeServedRootCa } from './state/demand.ts';
import { about, factOf, type Finding, finding, linesOf, sentencesOf } from './finding.ts';
import { appFindings, undeployedFindings, type VersionRow, versionRows } from './apps/report.ts';
import { versionName } from './apps/version-name.ts';
import { platformFindings } from './planner/look-ahead.ts';
import { judge } from './judge/judge.ts';
import { isFolderBehindPolicy } from './judge/policy.ts';
import { withoutEffects } from './judge/effects.ts';
import { unrecordedLeakWarning } from './leak/leak-advice.ts';
import { withPastLeaks } from './leak/leaked-apps.ts';
import { isReplacingRoot } from './leak/open-leak.ts';
import { publishedKeyFindings } from './leak/published-keys.ts';
import { chainFindings } from './policy/chain-findings.ts';
import { unknownEntries } from './policy/unknown-entries.ts';
import { observe, type Picture, withDetails } from './state/picture.ts';
import { problemLines } from './judge/problem-lines.ts';
import { answersOnAdminPort, newestHeldRootEpoch, type Replica, serves } from './state/replicas.ts';
import type { Run } from './run.ts';
import { logGaps } from './logs/saved-logs.ts';

/** Reports the state of each replica, and every finding. If the fleet works, this also brings kms-ca.pem up to date. */
export async function status(run: Run): Promise<CommandResult> {
  const picture = await withDetails(await observe(run));
  const { view, findings: ofChain } = await chainFindings(run, picture);
  const findings = [
    ...judge(await withPastLeaks(run, picture)),
    ...(await logGaps(run.fleet)),
    ...ofChain,
    ...(await unknownEntries(run, picture, view)),
    ...appFindings(run, view, picture.firstSafeEpoch),
    ...undeployedFindings(run, view, picture),
    ...(await publishedKeyFindings(picture)),
    ...(await platformFindings(run, picture, view)),
  ];
  if (isFleetWorking(findings)) await writeServedRootCa(picture);
  return reportOf(
    picture,
    findings.map((one) => (isLeftOut(run, one) ? finding('NOTE', one.subject, one.text) : one)),
    versionRows(run, view),
  );
}

/** True if --without names what could not be checked, such as the policy, or a retired machine whose log is lost. */
function isLeftOut({ without, withoutPolicy = false }: Run, one: Finding): boolean {
  if (one.code === 'POLICY_NOT_CHECKED') return withoutPolicy;
  return factOf(one) === 'unchecked' && without.includes(one.subject);
}

/** True if every replica is the right machine, answers, has the right policy and roots, and is ready. */
const isFleetWorking = (findings: readonly Finding[]): boolean => about(findings, ...WORKING_FLEET_FACTS).length === 0;
/** Every command refuses such a file, so none is advised. */
const showsOldFleetFile = (findings: readonly Finding[]): boolean =>
  findings.some(({ code }) => code === 'OLD_FLEET_FILE');
/** A remark says what was not checked, or what else is worth knowing. */
const isRemark = (one: Finding): boolean => factOf(one) === 'unchecked' || factOf(one) === 'note';

/**
 * Chooses the `dstack fleet` command that the operator should run next, or null if there is none. First come the
 * commands that finish the steps after a leak, repair a replica, or make the machines match fleet.toml (the fact
 * 'plan'). Other commands, such as a backup or the activation of a prepared root, are advised only once all replicas
 * work.
 */
function nextFleetCommand({ replicas, newestServed, leak }: Picture, findings: readonly Finding[]): string | null {
  if (showsOldFleetFile(findings)) return null;
  // Only the command that replaces a leaked root deals with machines. The other steps after a leak need every replica.
  const canGoOnWithLeak = isReplacingRoot(leak) || about(findings, 'identity', 'reach').length === 0;
  const urgent = about(findings, ...WORKING_FLEET_FACTS, 'plan');
  const commands = [...(canGoOnWithLeak ? about(findings, 'leak') : []), ...urgent].map(({ command }) => command);
  if (isFleetWorking(findings)) {
    commands.push(...findings.map(({ command }) => command));
    const isRootPrepared = replicas.filter(answersOnAdminPort).some((one) => newestHeldRootEpoch(one) > newestServed);
    if (isRootPrepared) commands.push('dstack fleet rotate --activate');
  }
  return commands.find((command) => command?.startsWith('dstack fleet ')) ?? null;
}

/** Builds the command's text, JSON and exit status. Only the text leaves out the findings that may follow from others. */
function reportOf(picture: Picture, allFindings: readonly Finding[], versions: readonly VersionRow[]): CommandResult {
  const findings = allFindings.filter(({ code }) => code !== 'NOTE');
  const isProblem = (one: Finding): boolean => !isRemark(one);
  const isUnchecked = about(findings, 'unchecked').length > 0;
  const next = nextFleetCommand(picture, findings);
  const rows = picture.replicas.map(rowOf);
  const problems = findings.filter(isProblem).map(sentencesOf);
  const shown = withoutEffects(picture, allFindings);
  const text = [...tableOf(rows), '', ...versionLines(versions), ...notesOf(picture, shown)];
  if (shown.length < allFindings.length)
    text.push('Findings that may only follow from those below are left out. --json has them all.');
  if (problems.length > 0) text.push(...problemLines(picture, shown.filter(isProblem)));
  else text.push(isUnchecked ? 'Not everything could be checked: see above.' : 'No problem was found.');
  const leakWarning = showsOldFleetFile(findings) ? null : unrecordedLeakWarning(picture.fleet);
  if (leakWarning !== null) text.push(leakWarning);
  if (next !== null) text.push(...nextCommandLines(picture, next, findings));
  return {
    text,
    json: { replicas: rows, versions, problems, notes: notesOf(picture, allFindings), next, findings },
    status: problems.length > 0 ? 1 : isUnchecked ? 3 : 0,
  };
}

function notesOf({ without }: Picture, findings: readonly Finding[]): string[] {
  return [...without.map((name) => `${name} was left out.`), ...linesOf(findings.filter(isRemark))];
}

/**
 * Some commands only follow the remedy of their finding, as `apply` follows the start of a machine. Every command also
 * needs the policy that is in force. Where only the operator can know that the command is wrong, a line says when it is.
 */
function nextCommandLines(picture: Picture, next: string, findings: readonly Finding[]): string[] {
  const remedy = findings.find(({ command }) => command === next)?.remedy ?? 'run';
  const needsStep =
    remedy !== 'run' || findings.some(({ code }) => code === 'POLICY_DIFFERS' || code === 'REVISION_LOST');
  const mayHideTheft = next === 'dstack fleet apply' && findings.some(({ code }) => code === 'PINS_CHANGED');
  return [
    ...(isFolderBehindPolicy(picture)
      ? ['If a colleague has rotated the root, get their folder in place of all these steps.']
      : []),
    ...(mayHideTheft
      ? ['If a key may be stolen, run `dstack fleet rotate --leaked` in place of the next command.']
      : []),
    ...(needsStep ? ['Take the step above before you run the next command.'] : []),
    `Next: ${next}`,
  ];
}

function tableOf(rows: readonly ReturnType<typeof rowOf>[]): readonly string[] {
  const heading = ['replica', 'state', 'release', 'root', 'holds', 'policy', 'host', 'revision'];
  const shortened = rows.map((row) => ({ ...row, host: row.host?.slice(0, 12) }));
  return table([heading, ...shortened.map((row) => Object.values(row).map((cell) => String(cell ?? '-')))]);
}

function versionLines(versions: readonly VersionRow[]): string[] {
  const rows = versions.map(({ name, state, rootEpoch, composeHash, appId }) => [
    versionName(name, { composeHash }),
    state,
    String(rootEpoch ?? '-'),
    appId,
  ]);
  return rows.length === 0 ? [] : [...table([['version', 'state', 'root', 'application id'], ...rows]), ''];
}

/** One replica's row in the table and in the JSON. A value that the replica has not shown is null. */
function rowOf(replica: Replica) {
  const serving = serves(replica) ? replica : null;
  return {
    name: replica.name,
    state: serving?.isReady === false ? 'not ready' : replica.state,
    release: serving?.port?.status.version ?? null,
    rootEpoch: serving?.rootEpoch ?? null,
    // A replica that gets no answer from its policy does not know which of its roots are registered.
    newestRootEpoch:
      serving === null || serving.port?.roots[0]?.state === 'unknown' ? null : newestHeldRootEpoch(serving),
    policy: serving?.policyDigest?.slice(0, 12) || null,
    host: serving?.host ?? null,
    revision: serving?.revision?.number ?? null,
  };
}
