import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import type { CommandOutput, ExitStatus } from '../../../src/cli/command-result.ts';
import { NO_RECORDS, recordLine } from '../../../src/kms/audit/chain.ts';
import { newDirectory } from './audit-log.ts';

export const FIRST_FILE = 'audit-000000000000001.jsonl';

export const filesOf = (directory: string): string[] =>
  readdirSync(directory)
    .filter((name) => name.endsWith('.jsonl'))
    .toSorted()
    .map((name) => join(directory, name));

export const linesOf = (directory: string): string[] =>
  filesOf(directory).flatMap((path) => readFileSync(path, 'utf8').split('\n').slice(0, -1));

export const textOf = (lines: readonly string[]): string => lines.map((line) => `${line}\n`).join('');

/** A log of one file, removed after the test. */
export function logWith(content: string | Uint8Array): string {
  const directory = newDirectory(onTestFinished);
  writeFileSync(join(directory, FIRST_FILE), content);
  return directory;
}

/** Numbers and links the lines anew, which takes no key. */
export function rehashed(lines: readonly string[]): string[] {
  let end = NO_RECORDS;
  return lines.map((line) => {
    const members = line.replace(/^\{"n":\d+,|,"hash":"\w+"\}$/g, '').replace(/(?<="previous":")\w+/, end.head);
    const next = recordLine(end, members);
    end = next.end;
    return next.line;
  });
}

/** Runs a command in this process. */
export async function printed(
  command: (output: CommandOutput) => Promise<ExitStatus>,
): Promise<{ readonly status: ExitStatus; readonly out: string[]; readonly err: string }> {
  const [out, err]: [string[], string[]] = [[], []];
  const status = await command({
    isTerminal: false,
    out: (line) => out.push(line),
    err: (line) => err.push(line),
    write: () => undefined,
  });
  return { status, out, err: err.join('\n') };
}
