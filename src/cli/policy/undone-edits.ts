// A restored database may have been edited. A copy with the lost revisions lacks those edits.
import type { StoredRevision } from '../../policy-service/database/policy-table.ts';
import { isMadeFrom, lineageStart } from '../../kms/policy/file/lineage.ts';
import { readRevision, writeRevision } from '../../kms/authorization/revision.ts';
import { readNamed } from '../run-command.ts';
import { PolicyDocument } from './document.ts';
import { LaterEdits, type UndoneEdits } from './later-edits.ts';
import { withTable } from './stored.ts';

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
    const edits = new LaterEdits();
    let row: StoredRevision | null = await table.newest();
    for (; row !== null && row.number >= lowest; row = await table.at(row.parent)) {
      const { number, document } = row;
      edits.addEarlier(readNamed(`revision ${number}`, () => new PolicyDocument(document)).review().lines);
      if (isShared(row)) return edits.undoneBy(own);
    }
    return null;
  });
}
