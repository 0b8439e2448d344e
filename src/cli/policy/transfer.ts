// `dstack policy import` and `export`: between a file and a database.
import { isDatabaseUrl } from '../../policy-service/database/database-url.ts';
import type { NewestRevision, NewRevision, StoredRevision } from '../../policy-service/database/policy-table.ts';
import { extendedLineage } from '../../kms/policy/file/lineage.ts';
import { contentHash, readRevision, type Revision, writeRevision } from '../../kms/authorization/revision.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { CommandResult } from '../command-result.ts';
import { replaceUserFile } from '../replace-file.ts';
import { readNamed } from '../run-command.ts';
import { shellWord } from '../shell-word.ts';
import { refused } from './changes.ts';
import { usage } from './options.ts';
import { PolicyDocument } from './document.ts';
import { assertFits, changedLines, loadPolicyFile, setRevision, sizeWarnings, without } from './edit.ts';
import { epochsIn, isReached, leakedWords } from './later-epochs.ts';
import type { UndoneEdits } from './later-edits.ts';
import { type Attempt, compareAndSwap, documentOf, rowOf, withTable } from './stored.ts';
import { undoneInDatabase } from './undone-edits.ts';

export interface ImportOptions {
  readonly policy: string;
  readonly replace?: number;
  readonly dryRun: boolean;
}

export interface ExportOptions {
  readonly policy: string;
  readonly output: string;
  readonly revision?: number;
}

/** @throws CommandError USAGE */
export function databaseIn({ policy }: { readonly policy: string }): string {
  if (!isDatabaseUrl(policy))
    throw usage('--policy must be the URL of a database, such as postgresql://db.example.com/policy');
  return policy;
}

export async function exportPolicy(options: ExportOptions): Promise<CommandResult> {
  const { output, revision: wanted } = options;
  const { row, newest } = await withTable(databaseIn(options), async (table) => {
    const last = await table.newest();
    return { newest: documentOf(last).number, row: wanted === undefined ? last : await table.at(wanted) };
  });
  if (row === null)
    throw new CommandError('REFUSED', `the database has no revision ${wanted}; its newest is ${newest}`);
  await replaceUserFile(output, exportOf(storedDocument(row)));
  return {
    text: [`wrote revision ${row.number} to ${output}`],
    warnings:
      row.number === newest
        ? []
        : [`Warning: the newest revision is ${newest}, so this file may allow what was revoked since.`],
    json: { revision: row.number, newest, output },
  };
}

export const storedDocument = ({ number, document }: StoredRevision): PolicyDocument =>
  readNamed(`revision ${number}`, () => new PolicyDocument(document));

/** Edits raise `revision`, and leave `basedOn` alone. So an import can tell which revision a file began as. */
export function exportOf({ text, revision }: PolicyDocument): string {
  const copy = new PolicyDocument(text);
  copy.set(['basedOn'], writeRevision(revision));
  return copy.text;
}

export async function importPolicy(file: string, options: ImportOptions): Promise<CommandResult> {
  const url = databaseIn(options);
  if (isDatabaseUrl(file)) throw usage('name the file to import first, and the database with --policy');
  const { text } = loadPolicyFile(file);
  const edits = options.replace === undefined ? null : await undoneInDatabase(url, new PolicyDocument(text));
  const result = await compareAndSwap(url, (newest) =>
    attemptImport(file, new PolicyDocument(text), newest, options, edits),
  );
  const undone = edits === null ? [] : undoneWarnings(edits);
  return undone.length === 0 ? result : { ...result, warnings: [...(result.warnings ?? []), ...undone] };
}

/** The row that the import of this file, or of an empty policy, stores in an empty database. */
export function firstRevision(file: string | undefined): NewRevision {
  const policy = file === undefined ? new PolicyDocument('{}\n') : loadPolicyFile(file);
  return attemptImport(file ?? '', policy, null, { policy: '', dryRun: false }, null).next as NewRevision;
}

/** Among the changes of an import after a restore, nothing else tells a lost edit from one that is undone. */
function undoneWarnings(edits: UndoneEdits): string[] {
  const lines = [
    ...edits.leaks.map((leak) => `dstack policy ${leakedWords(leak)}`),
    ...changedLines({ ...edits, removed: [...edits.removed, ...edits.inDoubt] }),
  ];
  if (lines.length === 0) return [];
  const heading = 'Warning: the file lacks these edits of the database, so its import undoes them. Repeat them:';
  return [heading, ...lines.map((line) => `  ${line}`)];
}

function attemptImport(
  file: string,
  policy: PolicyDocument,
  newest: NewestRevision | null,
  { policy: url, replace, dryRun }: ImportOptions,
  undone: UndoneEdits | null,
): Attempt<CommandResult> {
  const before = newest === null ? new PolicyDocument('{}') : documentOf(newest);
  const base = readRevision(policy.get(['basedOn']));
  const hash = contentHash(policy.get([]));
  const isLost = newest !== null && base !== null && !newest.has(base);
  const json = { policy: url, added: [], removed: [], written: false, revision: before.number };
  if (hash === newest?.hash && !isLost)
    return { next: null, result: { text: [`${url} has this policy already`], json } };
  if (newest !== null) assertReplaceable(file, base, newest, replace);
  const mistakes = without(policy.review().problems, before.review().problems);
  if (mistakes.length > 0) throw refused(`${file} has mistakes: ${mistakes.join('; ')}`);

  // Replacing the policy by an export of one of its own revisions is a deliberate rollback.
  if (undone !== null && !dryRun && (base === null || isLost)) assertKeepsRevocations(file, policy, undone);
  assertNoLeakedVersion(file, before, policy);

  // A KMS may know the first revision from the file, so that keeps its number unless it was edited by hand.
  const first = Math.max(1, policy.number, base !== null && base.hash !== hash ? base.number + 1 : 0);
  const lost = isLost ? base.number : 0;
  const number = newest === null ? first : Math.max(newest.number, lost) + 1;
  const parent = newest === null ? policy : before;
  const parentRevision = parent.revision;
  if (policy.get(['basedOn']) !== undefined) policy.set(['basedOn'], undefined);
  if (policy.number !== number) setRevision(policy, number);
  policy.set(['lineage'], extendedLineage(parent.get([]), parentRevision, policy.revision, lost));
  assertFits(policy);
  const [old, now] = [before.review().lines, policy.review().lines];
  const changes = { added: without(now, old), removed: without(old, now) };
  const outcome = dryRun ? `dry run: ${url} was not written` : `stored revision ${number} in ${url}`;
  return {
    next: dryRun ? null : rowOf(policy, newest === null ? number - 1 : lost),
    result: {
      text: [...(newest === null ? [] : changedLines(changes)), outcome],
      warnings: [...lostMarks(changes.removed, now), ...sizeWarnings(policy)].map((text) => `Warning: ${text}.`),
      json: { ...json, ...changes, written: !dryRun, revision: number },
    },
  };
}

function assertReplaceable(file: string, base: Revision | null, newest: NewestRevision, replace?: number): void {
  const { number, author } = newest;
  if (replace === number || (replace === undefined && base?.number === number && newest.has(base))) return;
  if (replace !== undefined) throw refused(`the newest revision is ${number}, by ${author}, and not ${replace}`);
  const anew = 'Export the newest revision, and repeat your edits in that file';
  if (base === null) throw refused(`${file} is no export of this database, and could undo its revocations. ${anew}`);
  if (base.number > number)
    throw refused(
      `${file} began as revision ${base.number}, but the database ends at revision ${number}, so it seems to have been restored. To put this file in the place of all that it has, add --replace ${number}`,
    );
  if (!newest.has(base))
    throw refused(
      `${file} began as a revision ${base.number} that this database lacks, so each may have revocations that the other lacks. Compare them with --replace ${number} --dry-run`,
    );
  throw refused(`${file} began as revision ${base.number}, and would undo the edits up to revision ${number}. ${anew}`);
}

const REVOCABLE = /\b(composeHashes|osImages|mrAggregated|devices) \w+$/;

/** Refuses only what an edit of the file resolves, so that a restored database can always be repaired. */
function assertKeepsRevocations(file: string, policy: PolicyDocument, { leaks, removed }: UndoneEdits): void {
  const listed = new Set(policy.review().lines);
  const lines = [
    ...leaks.map((leak) => `dstack policy ${leakedWords(leak)} --policy ${shellWord(file)}`),
    ...changedLines({ added: [], removed: removed.filter((line) => REVOCABLE.test(line) && listed.has(line)) }),
  ];
  if (lines.length === 0) return;
  const heading = `${file} would undo these revocations of the database; nothing was changed. Repeat them in that file, and import it again:`;
  throw new CommandError('REFUSED', [heading, ...lines].join('\n  '));
}

/** An export from before a leak has its versions, and lacks its mark. */
function assertNoLeakedVersion(file: string, before: PolicyDocument, after: PolicyDocument): void {
  const { general, apps: entries } = before.review().parts;
  const barred = new Set(general?.leakedComposeHashes);
  for (const [appId, entry] of after.review().parts.apps ?? []) {
    const old = entries?.get(appId);
    if (typeof entry === 'string' || typeof old === 'string') continue;
    const hasLeaked = (hash: string): boolean => barred.has(hash) || old?.leak?.composeHashes.includes(hash) === true;
    const leaked = entry.composeHashes.find((hash) => hasLeaked(hash) && !old?.composeHashes.includes(hash));
    if (leaked !== undefined)
      throw refused(`${file} allows version ${leaked} of ${appId}, which had keys that leaked. Revoke it in that file`);
  }
}

function lostMarks(removed: readonly string[], now: readonly string[]): string[] {
  const epochs = epochsIn(now);
  return removed.some((line) => /^(leakedComposeHashes|apps\.\w+\.leak)\b/.test(line) && !isReached(line, epochs))
    ? ['this import takes away a leak record, so an editor can allow its versions again']
    : [];
}
