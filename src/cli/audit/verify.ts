import { CommandError } from '../../errors/command-error.js';
import { type LogReport, verifyLog } from '../../outbound/audit/verify-log.js';
import { type CommandOutput, type ExitStatus, printResult } from '../command-result.js';
import { table } from '../table.js';
import { checkpointsFrom } from './checkpoints.js';
import { onLog } from './log-directory.js';

export interface VerifyAuditOptions {
  /** One for each log, oldest first; empty for any. */
  readonly root: readonly string[];
  readonly checkpoint: readonly string[];
  readonly partial: boolean;
  readonly json: boolean;
}

/** `dstack audit verify`: 0 when the logs of all root epochs are whole, 1 when one is not. */
export async function verifyAudit(
  directory: string,
  { root, checkpoint, partial, json }: VerifyAuditOptions,
  output: CommandOutput,
): Promise<ExitStatus> {
  let isWhole = true;
  const status = await printResult(output, json, async () => {
    const roots = root.map((key) => key.toLowerCase().replace(/^0x/, ''));
    if (!roots.every((key) => /^0[23][0-9a-f]{64}$/.test(key)))
      throw new CommandError('USAGE', '--root is no secp256k1 public key: 33 bytes of hex');
    const checkpoints = (await Promise.all(checkpoint.map(checkpointsFrom))).flat();
    const reports = await onLog(directory, (logs) => {
      if (roots.length > 0 && roots.length !== logs.length)
        throw new CommandError('USAGE', `give one --root for each log, in this order: ${logs.join(', ')}`);
      return Promise.all(
        logs.map((log, at) =>
          verifyLog({
            directory: log,
            root: roots[at] ?? null,
            checkpoints,
            isPartial: partial,
            isRetired: at < logs.length - 1,
          }),
        ),
      );
    });
    isWhole = reports.every(({ problems }) => problems.length === 0);
    const isCompared = (report: LogReport): boolean => checkpoints.some(({ log }) => log === report.log);
    return {
      text: reports.flatMap((report) => ['', ...textOf(report, isCompared(report))]).slice(1),
      json: { whole: isWhole, ...reports.at(-1), ...(reports.length > 1 ? { earlier: reports.slice(0, -1) } : {}) },
    };
  });
  return isWhole ? status : 1;
}

function textOf(report: LogReport, isCompared: boolean): readonly string[] {
  const { log, root, first, last, head, releases, signatures, problems } = report;
  const whole = isCompared ? 'whole' : 'whole, as far as can be told without --checkpoint: its end may be missing';
  return [
    problems.length === 0 ? `The log is ${whole}.` : 'The log is NOT whole:',
    ...problems.map((problem) => `  - ${problem}`),
    '',
    ...table([
      ['log', log],
      ['root', root],
      ['records', `${first} to ${last}`],
      ['releases', String(releases)],
      ['signatures', String(signatures)],
      ['head', head],
    ]),
  ];
}
