// `dstack policy history`. The changes are computed from the stored policies, so no editor can misreport them.
import { hash } from 'node:crypto';
import type { PolicyTable, StoredRevision } from '../../policy-service/database/policy-table.ts';
import { POLICY_FORMAT } from '../../kms/policy/file/policy-format.ts';
import { linesChanged } from '../../lib/config/watched-json-file.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { CommandResult } from '../command-result.ts';
import { changedLines } from './edit.ts';
import { documentOf, withTable } from './stored.ts';
import { databaseIn, storedDocument } from './transfer.ts';

const USUAL_COUNT = 20;

export interface HistoryOptions {
  readonly policy: string;
  readonly from?: number;
}

interface Entry {
  readonly revision: number;
  readonly parent: number;
  /** The lost revisions up to this number were given up on purpose; 0 after an ordinary edit. */
  readonly givesUp: number;
  readonly author: string;
  readonly time: string;
  /** As in the member `policy` of audit records. */
  readonly sha256: string;
  readonly added: readonly string[];
  readonly removed: readonly string[];
}

export async function showHistory(options: HistoryOptions): Promise<CommandResult> {
  const entries = await withTable(databaseIn(options), (table) => entriesOf(table, options.from));
  const earlier = entries.at(-1)?.parent ?? 0;
  return {
    text: entries.flatMap((entry) => [
      `revision ${entry.revision} by ${entry.author} at ${entry.time}`,
      ...(entry.givesUp > 0 ? [`  gives up the lost revisions up to ${entry.givesUp}`] : []),
      ...changedLines(entry).map((line) => `  ${line}`),
    ]),
    warnings: earlier > 0 && options.from === undefined ? ['For the earlier revisions, add --from 1.'] : [],
    json: { revisions: entries },
  };
}

/** The newest comes first. Only two policies are in memory at a time. */
async function entriesOf(table: PolicyTable, from: number | undefined): Promise<Entry[]> {
  const entries: Entry[] = [];
  const newest = await table.newest();
  let { parts } = documentOf(newest).review();
  if (newest !== null && from !== undefined && from > newest.number)
    throw new CommandError('REFUSED', `the database has no revision ${from}; its newest is ${newest.number}`);
  let row: StoredRevision | null = newest;
  while (row !== null && (from === undefined ? entries.length < USUAL_COUNT : row.number >= from)) {
    const parent: StoredRevision | null = await table.at(row.parent);
    const old = parent === null ? POLICY_FORMAT.nothing : storedDocument(parent).review().parts;
    entries.push({
      revision: row.number,
      parent: row.parent,
      givesUp: row.parent === 0 ? 0 : row.givesUp,
      author: row.author,
      time: row.time.toISOString(),
      sha256: hash('sha256', row.document),
      ...linesChanged(POLICY_FORMAT, old, parts),
    });
    parts = old;
    row = parent;
  }
  return entries;
}
