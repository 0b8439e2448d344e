// Carries out the change of a policy command, and reports it.
import { dirname, join } from 'node:path';
import { isDatabaseUrl } from '../../policy-service/database/database-url.ts';
import type { CommandResult } from '../command-result.ts';
import { refused } from './changes.ts';
import type { PolicyDocument } from './document.ts';
import { changedLines, editPolicy, type FileEdit, sizeWarnings } from './edit.ts';
import { announcedPlace, policyIn, type PolicyOptions } from './options.ts';

export const numbered = ({ number }: PolicyDocument): object => (number === 0 ? {} : { revision: number });

const isExport = (policy: PolicyDocument): boolean => policy.get(['basedOn']) !== undefined;

export interface EditResult extends CommandResult {
  /** True for a file that `dstack policy export` has written. */
  readonly isExport: boolean;
}

interface EditExtras {
  /** Describes a file that needs no change. */
  readonly verb?: string;
  /** Runs before the policy is written. */
  readonly check?: () => void;
  /** Also asked about a policy that needs no change. */
  readonly warn?: (edited: FileEdit) => Iterable<string>;
  /** As for `editPolicy`. */
  readonly givenUp?: number | undefined;
}

/** @param change returns notes for the operator */
export async function edit(
  options: PolicyOptions,
  change: (policy: PolicyDocument, path: string) => string[],
  { verb = 'says', check, warn, givenUp }: EditExtras = {},
): Promise<EditResult> {
  const { dryRun = false } = options;
  let notes: readonly string[] = [];
  const beforeWrite = (prepared: FileEdit): void => {
    assertNoLeftOverFile(prepared);
    check?.();
  };
  const edited = await editPolicy(announcedPlace(options), (policy, path) => void (notes = change(policy, path)), {
    dryRun,
    beforeWrite,
    givenUp,
  });
  const { path, policy, isChanged, added, removed } = edited;
  const written = isDatabaseUrl(path) ? `stored revision ${policy.number} in ${path}` : `wrote ${path}`;
  const outcome = dryRun ? `dry run: ${path} was not written` : written;
  const result = withProblems(
    isChanged ? [...changedLines(edited), outcome, ...notes] : [`${path} ${verb} this already`],
    { policy: path, added, removed, written: isChanged && !dryRun, ...numbered(policy) },
    policy.review().problems,
    [...(warn?.(edited) ?? []), ...sizeWarnings(policy)].map((text) => `Warning: ${text}.`),
  );
  return { ...result, isExport: isExport(policy) };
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
function assertNoLeftOverFile({ path, policy }: FileEdit): void {
  if (isDatabaseUrl(path) || isExport(policy)) return;
  const fleetFile = join(dirname(path), 'fleet.toml');
  if (isDatabaseUrl(policyIn(fleetFile) ?? ''))
    throw refused(`${fleetFile} names a database, so ${path} is not in force there. Give that URL to --policy`);
}
