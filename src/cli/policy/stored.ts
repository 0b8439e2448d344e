// A policy in a database, as the commands read and edit it.
import { randomInt } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { readDatabaseUrl } from '../../policy-service/database/database-url.ts';
import {
  type NewestRevision,
  type NewRevision,
  NO_POLICY_YET,
  PolicyTable,
} from '../../policy-service/database/policy-table.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readNamed } from '../run-command.ts';
import { NoPolicyYet, PolicyDocument } from './document.ts';

/** Milliseconds for which an edit is repeated while other editors are quicker. */
const PATIENCE_MS = 120_000;

/** The outcome of one try on the newest revision. */
export interface Attempt<T> {
  /** null to store nothing. */
  readonly next: NewRevision | null;
  readonly result: T;
}

/** One command may open the table several times. */
const warnings = new Set<string>();

function warnOnce(text: string): void {
  if (!warnings.has(text)) process.stderr.write(`Warning: ${printable(text)}.\n`);
  warnings.add(text);
}

export async function withTable<T>(url: string, use: (table: PolicyTable) => Promise<T>, purpose?: 'edit'): Promise<T> {
  const address = readNamed('--policy', () => readDatabaseUrl(url));
  const table = await (purpose === 'edit'
    ? PolicyTable.openForEdit(address, warnOnce)
    : PolicyTable.open(address, warnOnce));
  return use(table).finally(() => table.close());
}

/** @throws CommandError USAGE for a database without a policy */
export function documentOf(newest: NewestRevision | null): PolicyDocument {
  if (newest === null) throw new NoPolicyYet('USAGE', NO_POLICY_YET);
  return readNamed(`revision ${newest.number}`, () => new PolicyDocument(newest.document, newest.follows));
}

export const loadStored = (url: string): Promise<PolicyDocument> =>
  withTable(url, async (table) => documentOf(await table.newest()));

/** @param attempt runs again on the newer revision whenever another editor was quicker */
export function compareAndSwap<T>(url: string, attempt: (newest: NewestRevision | null) => Attempt<T>): Promise<T> {
  return withTable(
    url,
    async (table) => {
      for (const until = performance.now() + PATIENCE_MS; performance.now() < until; await delay(randomInt(5, 50))) {
        const newest = await table.newest();
        const { next, result } = attempt(newest);
        if (next === null || (await table.append(newest, next))) return result;
      }
      throw new CommandError('UNAVAILABLE', 'other editors have kept changing the policy, so nothing was changed');
    },
    'edit',
  );
}

export function rowOf(policy: PolicyDocument, givenUp: number): NewRevision {
  return { ...policy.revision, document: policy.text, givenUp };
}
