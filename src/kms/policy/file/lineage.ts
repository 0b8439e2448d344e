// The member `lineage` of a policy names its last revisions. So edits of an old copy do not pass for the lost ones.
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import type { Revision } from '../../authorization/revision.ts';

const MAX_ENTRIES = 64;
/** Hex digits of a hash. They tell accidents apart, and guard against nobody who edits the file. */
const HASH_DIGITS = 8;
const FORM = /^\d{1,10}:[0-9a-f]{8}(?:,\d{1,10}:[0-9a-f]{8}){0,63}$/;

export const isLineage = (value: unknown): value is string => typeof value === 'string' && FORM.test(value);

const entryOf = ({ number, hash }: Revision): string => `${number}:${hash.slice(0, HASH_DIGITS)}`;
const numberOf = (entry: string): number => Number.parseInt(entry, 10);

function entriesIn(json: unknown): string[] {
  const lineage = isJsonObject(json) ? json['lineage'] : undefined;
  return isLineage(lineage) ? lineage.split(',') : [];
}

/** False only if the file names another revision under that number. */
export function mayDescendFrom(json: unknown): (earlier: Revision) => boolean {
  const entries = entriesIn(json);
  return (earlier) => entries.every((entry) => numberOf(entry) !== earlier.number || entry === entryOf(earlier));
}

/** True only if the file names this very revision as its own, or as one that it was made from. */
export function isMadeFrom(json: unknown): (earlier: Revision) => boolean {
  const entries = entriesIn(json);
  return (earlier) => entries.includes(entryOf(earlier));
}

/** The lowest number that the file's lineage names; Infinity without a lineage. */
export const lineageStart = (json: unknown): number => Math.min(...entriesIn(json).map(numberOf));

/**
 * The lineage of the policy that follows `json`.
 * @param parent the revision of `json`. After an edit by hand, either content may have been in force under its number
 * @param givenUp the revisions up to this number are left out
 */
export function extendedLineage(json: unknown, parent: Revision, own: Revision, givenUp: number): string {
  const isAncestor = (entry: string): boolean => numberOf(entry) < parent.number || entry === entryOf(parent);
  const earlier = entriesIn(json).filter(
    (entry) => isAncestor(entry) && numberOf(entry) > givenUp && numberOf(entry) < own.number,
  );
  return [entryOf(own), ...earlier].slice(0, MAX_ENTRIES).join(',');
}
