import { allowChecksWithoutBinding } from '../../lib/crypto/secp256k1-choice.ts';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { recordRange } from '../../kms/audit/log-reader.ts';
import { type LogReport, verifyLog } from '../../kms/audit/verify-log.ts';
import { type CommandOutput, type ExitStatus, printResult } from '../command-result.ts';
import { readNamed } from '../run-command.ts';
import { table } from '../table.ts';
import { type Checkpoint, checkpointsFrom } from './checkpoints.ts';
import { onLog } from './log-directory.ts';
import { acknowledgementLine, LogEvents, restoreLines, rollbackLine } from './log-events.ts';
import { withLogProgress } from './log-progress.ts';
import { onSource, type SourceOptions } from './log-source.ts';
import { isProcessLog, processLogsIn } from './process-log-file.ts';
import { missingEnd } from './remote-logs.ts';

export interface VerifyAuditOptions extends SourceOptions {
  /** One for each log, oldest first; empty for any. */
  readonly root: readonly string[];
  readonly checkpoint: readonly string[];
  readonly partial: boolean;
  readonly json: boolean;
}

interface Expected {
  readonly roots: readonly string[];
  readonly checkpoints: readonly Checkpoint[];
  readonly partial: boolean;
  readonly events: LogEvents;
}

/** With the process that wrote it, for a log that has no folder. */
type Report = LogReport & { readonly source?: string };

/** `dstack audit verify`: 0 when the logs of all root epochs are whole, 1 when one is not. */
export async function verifyAudit(
  directory: string | undefined,
  { root, checkpoint, partial, json, ...source }: VerifyAuditOptions,
  output: CommandOutput,
): Promise<ExitStatus> {
  await allowChecksWithoutBinding();
  return printResult(output, json, async () => {
    const roots = root.map((key) => hex(readNamed('--root', () => readHex(key, 33))));
    if (!roots.every((key) => /^0[23]/.test(key)))
      throw new CommandError('USAGE', '--root must be a compressed secp256k1 public key, which begins with 02 or 03');
    const sources = await Promise.all(checkpoint.map(async (name) => ({ name, found: await checkpointsFrom(name) })));
    const checkpoints = sources.flatMap(({ found }) => found);
    const events = new LogEvents();
    const reports = await onSource(
      directory,
      source,
      { command: 'verify' },
      output,
      async ({ path, logs, problems }) => {
        const verify = (await isProcessLog(path)) ? verifyProcessLogs : verifyFolder;
        const found = await verify(path, { roots, checkpoints, partial, events });
        const ends = found.flatMap((report) => missingEnd(report, logs));
        return withAbsentLogs(withProblems(found, [...problems, ...ends]), sources);
      },
    );
    const { restores, rollbacks, acknowledgements } = events;
    const others = new Set(checkpoints.map(({ log }) => log).filter((log) => !isAmong(reports, log)));
    const isWhole = reports.every(({ problems }) => problems.length === 0);
    return {
      text: [
        ...reports.flatMap((report) => ['', ...textOf(report, roots.length > 0, checkpoints)]).slice(1),
        ...restores.flatMap((record) => ['', ...restoreLines(record)]),
        ...section('Rollbacks:', rollbacks.map(rollbackLine)),
        ...section('Acknowledged:', acknowledgements.map(acknowledgementLine)),
        ...(others.size === 0
          ? []
          : ['', `Not here, so each must be the log of another replica: ${[...others].join(', ')}`]),
      ],
      json: {
        whole: isWhole,
        ...reports.at(-1),
        ...(restores.length === 0 ? {} : { restores }),
        ...(rollbacks.length === 0 ? {} : { rollbacks }),
        ...(acknowledgements.length === 0 ? {} : { acknowledgements }),
        ...(others.size === 0 ? {} : { otherLogs: [...others] }),
        ...(reports.length > 1 ? { earlier: reports.slice(0, -1) } : {}),
      },
      status: isWhole ? 0 : 1,
    };
  });
}

const section = (title: string, lines: readonly string[]): readonly string[] =>
  lines.length === 0 ? [] : ['', title, ...lines.map((line) => `  ${line}`)];

const isAmong = (reports: readonly Report[], name: string): boolean => reports.some(({ log }) => log === name);

/** A source that knows none of these logs confirms nothing, and may be the only trace of a log that was removed. */
function withAbsentLogs(
  reports: readonly Report[],
  sources: readonly { readonly name: string; readonly found: readonly Checkpoint[] }[],
): readonly Report[] {
  const problems = sources
    .filter(({ found }) => !found.some(({ log }) => isAmong(reports, log)))
    .map(({ name, found }) => {
      const logs = found.map(({ log, count }) => `${log} (${count} records)`).join(', ');
      return `${name} knows only logs that are not here: ${logs}. A log was removed, or that source does not watch this KMS`;
    });
  return withProblems(reports, problems);
}

function withProblems(reports: readonly Report[], problems: readonly string[]): readonly Report[] {
  return reports.map((report) =>
    report === reports.at(-1) ? { ...report, problems: [...report.problems, ...problems] } : report,
  );
}

function verifyFolder(
  directory: string,
  { roots, checkpoints, partial, events }: Expected,
): Promise<readonly Report[]> {
  return onLog(directory, async (logs) => {
    if (roots.length > 0 && roots.length < logs.length)
      throw new CommandError('USAGE', `give one --root for each log, in this order: ${logs.join(', ')}`);
    const hasAll = roots.length === logs.length;
    const reports = await Promise.all(
      logs.map((log, at) =>
        withLogProgress('Verifying', (onFile) =>
          verifyLog({
            directory: log,
            root: hasAll ? (roots[at] ?? null) : null,
            checkpoints,
            isPartial: partial,
            isRetired: at < logs.length - 1,
            onEvent: events.add,
            onFile,
          }),
        ),
      ),
    );
    const unfound = hasAll ? [] : roots.filter((key) => !reports.some(({ root }) => root === key));
    const strange = hasAll || roots.length === 0 ? [] : reports.filter(({ root }) => !roots.includes(root));
    return withProblems(reports, [
      ...(partial ? [] : events.missingLogs(reports)),
      ...unfound.map((key) => `there is no log of root ${key}`),
      ...strange.map(({ log }) => `log ${log} is of none of the given roots`),
    ]);
  });
}

/** Each start of a process begins a log. Each must be of one of the roots, and one must have a checkpoint. */
async function verifyProcessLogs(
  path: string,
  { roots, checkpoints, partial, events }: Expected,
): Promise<readonly Report[]> {
  const logs = await processLogsIn(path);
  const isRetired = logs.some(({ identity }) => checkpoints.some(({ log }) => log === identity.log));
  return logs.map((log): Report => {
    const root = roots.find((key) => key === log.identity.root) ?? roots[0] ?? null;
    return {
      ...log.verify({ root, checkpoints, isPartial: partial, isRetired, onEvent: events.add }),
      source: log.source,
    };
  });
}

/** What was verified, and then each thing that was not. */
function* verdict(report: LogReport, hasRoot: boolean, checkpoints: readonly Checkpoint[]): Generator<string> {
  const { log, first, last, signedThrough, unsigned, signedAfterRestart, incompleteBytes, problems } = report;
  if (problems.length > 0 || signedThrough === null) {
    yield 'The log is NOT whole:';
    for (const problem of problems) yield `  - ${problem}`;
    return;
  }
  yield `The log is whole ${first > 1 ? `from record ${first} ` : ''}up to record ${signedThrough.record}, signed at ${signedThrough.time}.`;
  if (report.expired !== null)
    yield `  - the KMS deleted ${recordRange(1, report.expired.through)}, all from before ${report.expired.before}, and signed that`;
  if (unsigned !== null)
    yield `  - no signature covers ${recordRange(unsigned.first, unsigned.last)}: changes there cannot be detected`;
  for (const range of signedAfterRestart)
    yield `  - the KMS signed ${recordRange(range.first, range.last)} only after a restart: changes while it was down cannot be detected`;
  if (incompleteBytes > 0) yield `  - an incomplete line of ${incompleteBytes} bytes follows record ${last}`;
  const [newest] = checkpoints.filter((checkpoint) => checkpoint.log === log).toSorted((a, b) => b.count - a.count);
  yield newest === undefined
    ? '  - its end may be missing: only --checkpoint can tell'
    : `  - the checkpoint confirms it up to record ${newest.count}, at ${new Date(newest.time * 1000).toJSON()}: later records may be missing`;
  if (!hasRoot) yield '  - the root is the one that the log itself names: check it with --root';
}

function textOf(report: Report, hasRoot: boolean, checkpoints: readonly Checkpoint[]): readonly string[] {
  const { log, root, first, last, head, releases, signatures } = report;
  return [
    ...verdict(report, hasRoot, checkpoints),
    '',
    ...table([
      ...(report.source === undefined ? [] : [['process', report.source] as const]),
      ['log', log],
      ['root', root],
      ['records', `${first} to ${last}`],
      ['releases', String(releases)],
      ['signatures', String(signatures)],
      ['head', head],
    ]),
  ];
}
