// A restored database may have been edited. A copy with the lost revisions lacks those edits.
import type { StoredRevision } from '../../kms/policy/database/policy-table.js';
import { isMadeFrom, lineageStart } from '../../kms/policy/file/lineage.js';
import { readRevision, writeRevision } from '../../kms/policy/revision.js';
import { readNamed } from '../run-command.js';
import { PolicyDocument } from './document.js';
import { type FileEdit, without } from './edit.js';
import { withTable } from './stored.js';

/** The lines that edits have added and a copy lacks, and those that they have removed and the copy has. */
export interface UndoneEdits extends Pick<FileEdit, 'added' | 'removed'> {
  /** Versions that only the copy has, of applications that an edit has left without any. `revoke --app-id` meant them too. */
  readonly ofRevokedApps: readonly string[];
}

/** The list of versions that a line belongs to; none for other lines. */
const versionListOf = (line: string): string[] => /^apps\.\w+\.composeHashes /.exec(line)?.slice(0, 1) ?? [];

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
    const emptied = new Set<string>();
    let laterLists: ReadonlySet<string> | undefined;
    let newest: readonly string[] | undefined;
    let row: StoredRevision | null = await table.newest();
    for (; row !== null && row.number >= lowest; row = await table.at(row.parent)) {
      const { number, document } = row;
      const { lines } = readNamed(`revision ${number}`, () => new PolicyDocument(document)).review();
      newest ??= lines;
      for (const line of lines) everListed.add(line);
      const lists = new Set(lines.flatMap(versionListOf));
      for (const list of lists) if (laterLists?.has(list) === false) emptied.add(list);
      laterLists = lists;
      if (!isShared(row)) continue;
      const onlyInCopy = without(own, newest);
      const removed = onlyInCopy.filter((line) => everListed.has(line));
      const ofRevokedApps = without(onlyInCopy, removed).filter((line) =>
        versionListOf(line).some((list) => emptied.has(list)),
      );
      return { added: without(without(newest, lines), own), removed, ofRevokedApps };
    }
    return null;
  });
}
