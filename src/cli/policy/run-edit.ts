// Carries out the change of a policy command, and reports it.
import { dirname, join } from 'node:path';
import { isDatabaseUrl } from '../../policy-service/database/database-url.js';
import type { CommandResult } from '../command-result.js';
import { refused } from './changes.js';
import type { PolicyDocument } from './document.js';
import { changedLines, editFiles, type FileEdit, sizeWarnings } from './edit.js';
import { pathsOf, policiesIn, type PolicyOptions } from './options.js';

export const numbered = ({ number }: PolicyDocument): object => (number === 0 ? {} : { revision: number });

interface EditExtras {
  /** Describes a file that needs no change. */
  readonly verb?: string;
  /** Runs before any file is written. */
  readonly check?: (edits: readonly FileEdit[]) => void;
  /** Asked about each file, also one that needs no change. */
  readonly warn?: (edited: FileEdit) => Iterable<string>;
  /** As for `editFiles`. */
  readonly givenUp?: number | undefined;
}

/** @param change returns notes for the operator */
export async function edit(
  options: PolicyOptions,
  change: (policy: PolicyDocument, path: string) => string[],
  { verb = 'says', check, warn, givenUp }: EditExtras = {},
): Promise<CommandResult> {
  const { dryRun = false } = options;
  const notesOf = new Map<PolicyDocument, string[]>();
  const beforeWrite = (edits: readonly FileEdit[]): void => {
    edits.forEach(assertNoFormerMaster);
    check?.(edits);
  };
  const edits = await editFiles(pathsOf(options), (policy, path) => notesOf.set(policy, change(policy, path)), {
    dryRun,
    beforeWrite,
    givenUp,
  });
  const reports = edits.map((file) => {
    const { path, policy, isChanged, added, removed } = file;
    const { problems } = policy.review();
    const named = (text: string): string => (edits.length === 1 ? text : `${path}: ${text}`);
    const written = isDatabaseUrl(path) ? `stored revision ${policy.number} in ${path}` : `wrote ${path}`;
    const outcome = dryRun ? `dry run: ${path} was not written` : written;
    return {
      text: isChanged ? [...changedLines(file), outcome] : [`${path} ${verb} this already`],
      notes: isChanged ? (notesOf.get(policy) ?? []) : [],
      json: { policy: path, added, removed, written: isChanged && !dryRun, ...numbered(policy) },
      problems: problems.map(named),
      warnings: [...(warn?.(file) ?? []), ...sizeWarnings(policy)].map((text) => `Warning: ${named(text)}.`),
    };
  });
  const files = reports.map(({ json }) => json);
  return withProblems(
    [...reports.flatMap(({ text }) => text), ...new Set(reports.flatMap(({ notes }) => notes))],
    { ...files.at(-1), ...(files.length > 1 && { files }) },
    reports.flatMap(({ problems }) => problems),
    reports.flatMap(({ warnings }) => warnings),
  );
}

/** A mistake elsewhere does not hold up a revocation, but the KMS may not apply all of such a file. */
export function withProblems(
  text: readonly string[],
  json: object,
  problems: readonly string[],
  warnings: readonly string[] = [],
): CommandResult {
  return {
    text: [...text, ...problems.map((problem) => `mistake in the file: ${problem}`)],
    warnings,
    json: { ...json, problems, ...(warnings.length > 0 && { warnings }) },
    status: problems.length === 0 ? 0 : 1,
  };
}

/** After the move to a database, a habit or an old script edits the file that is left. An export is meant for an import. */
function assertNoFormerMaster({ path, policy }: FileEdit): void {
  if (isDatabaseUrl(path) || policy.get(['basedOn']) !== undefined) return;
  const fleetFile = join(dirname(path), 'fleet.toml');
  if (policiesIn(fleetFile).some(isDatabaseUrl))
    throw refused(`${fleetFile} names a database, so ${path} is not in force there. Give that URL to --policy`);
}
