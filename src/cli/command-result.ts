import { DstackError as ClientError } from '../../sdk/typescript/src/index.ts';
import { printable, printableJson } from '../lib/encoding/printable.ts';
import { CommandError } from '../lib/errors/command-error.ts';
import { withProgress } from './progress.ts';
import { withRemedies } from './remedies.ts';

/** 0 done, 1 refused, 2 used wrongly, 3 no service answers, 4 a person must act. */
export type ExitStatus = 0 | 1 | 2 | 3 | 4;

/** Standard streams of a command. */
export interface CommandOutput {
  /** True when standard output is a terminal. */
  readonly isTerminal: boolean;
  /** Lines without newline. */
  out(line: string): void;
  err(line: string): void;
  write(bytes: Uint8Array): void;
}

/** The result of a command. */
export interface CommandResult {
  /** For people. */
  readonly text: readonly string[];
  /** Follow the text on standard error, where they disturb no script that reads it. */
  readonly warnings?: readonly string[];
  /** For programs, with `--json`. */
  readonly json: unknown;
  /** For files and pipes in place of the text. */
  readonly bytes?: Uint8Array;
  /** For an answer that is a no (default 0). */
  readonly status?: ExitStatus;
}

/**
 * Runs a command and prints its result, or the reason why there is none; with `json`, one object either way. Text for
 * people has remedies in place of diagnostics. A command that lasts shows that it works, unless it says more itself.
 */
export async function printResult(
  output: CommandOutput,
  json: boolean,
  run: () => Promise<CommandResult>,
): Promise<ExitStatus> {
  try {
    const { text, json: value, bytes, warnings = [], status = 0 } = await withProgress('Working', run);
    if (json) output.out(printableJson(value));
    else if (bytes !== undefined && !output.isTerminal) output.write(bytes);
    else for (const line of text) output.out(printable(withRemedies(line)));
    if (!json) for (const line of warnings) output.err(printable(withRemedies(line)));
    return status;
  } catch (error) {
    if (!(error instanceof CommandError || error instanceof ClientError)) throw error;
    const more = 'findings' in error ? { findings: error.findings } : {};
    if (json) output.out(printableJson({ error: error.message, code: error.code, ...more }));
    for (const line of `dstack: ${withRemedies(error.message)}`.split('\n')) output.err(printable(line));
    return STATUS[error.code] ?? 1;
  }
}

const STATUS: Readonly<Record<string, ExitStatus>> = {
  USAGE: 2,
  INVALID_ARGUMENT: 2,
  UNAVAILABLE: 3,
  UNREACHABLE: 3,
  TIMEOUT: 3,
  INVALID_ANSWER: 3,
  NOT_READY: 3,
  RESOURCE_EXHAUSTED: 3,
};
