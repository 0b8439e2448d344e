// A restored database may have been edited. A copy with the lost revisions lacks those edits.
import type { StoredRevision } from '../../kms/policy/database/policy-table.js';
import { isMadeFrom, lineageStart } from '../../kms/policy/file/lineage.js';
import { readRevision, writeRevision } from '../../kms/policy/revision.js';
import { readNamed } from '../run-command.js';
import { PolicyDocument } from './document.js';
import { type FileEdit, without } from './edit.js';
import { withTable } from './stored.js';

/** The lines that edits have added and a copy lacks, and those that they have removed and the copy has. */
export type UndoneEdits = Pick<FileEdit, 'added' | 'removed'>;

/**
 * The edits that the database has had since the last revision that it shares with `copy`, as far as the copy lacks them.
 * @returns null if no shared revision is known
 */
export function undoneInDatabase(url: string, copy: PolicyDocument): Promise<UndoneEdits | null> {
  const [json, own] = [copy.get([]), copy.review().lines];
  const base = readRevision(copy.get(['basedOn']));
  const [isNamed, lowest] = [isMadeFrom(json), Math.min(lineageStart(json), base?.number ?? Infinity)];
  const isShared = (row: StoredRevision): boolean =>
    isNamed(row) || (base !== null && writeRevision(base) === writeRevision(row));
  return withTable(url, async (table) => {
    // What was allowed and revoked again since the restore counts as revoked, so every row is read.
    const everListed = new Set<string>();
    let newest: readonly string[] | undefined;
    let row: StoredRevision | null = await table.newest();
    for (; row !== null && row.number >= lowest; row = await table.at(row.parent)) {
      const { number, document } = row;
      const { lines } = readNamed(`revision ${number}`, () => new PolicyDocument(document)).review();
      newest ??= lines;
      for (const line of lines) everListed.add(line);
      if (!isShared(row)) continue;
      const removed = without(own, newest).filter((line) => everListed.has(line));
      return { added: without(without(newest, lines), own), removed };
    }
    return null;
  });
}
