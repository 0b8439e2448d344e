import { hash } from 'node:crypto';

/** Where a chain of records stands. */
export interface ChainEnd {
  /** Number of the last record; the first is 1. */
  readonly count: number;
  /** Its hash, lower-case hex. */
  readonly head: string;
}

export const NO_RECORDS: ChainEnd = { count: 0, head: '0'.repeat(64) };

/** Between the hashed part of a line and its hash. */
const BEFORE_HASH = ',"hash":"';
const AFTER_HASH = '"}';
const TAIL_LENGTH = BEFORE_HASH.length + 64 + AFTER_HASH.length;

/**
 * The next record as a line of JSON, without newline. Its `hash` is SHA-256 over the hash before it, as text, and
 * everything that stands before `,"hash":`.
 * @param members of the record, as JSON without braces
 */
export function recordLine(end: ChainEnd, members: string): { readonly line: string; readonly end: ChainEnd } {
  const count = end.count + 1;
  const hashed = `{"n":${count},${members}`;
  const head = linked(end.head, hashed);
  return { line: `${hashed}${BEFORE_HASH}${head}${AFTER_HASH}`, end: { count, head } };
}

/** The end of the chain after `line`; null when that is not the record which follows `end`. */
export function follow(end: ChainEnd, line: string): ChainEnd | null {
  const hashed = line.slice(0, -TAIL_LENGTH);
  const count = end.count + 1;
  if (!hashed.startsWith(`{"n":${count},`)) return null;
  const head = linked(end.head, hashed);
  return line.endsWith(`${BEFORE_HASH}${head}${AFTER_HASH}`) ? { count, head } : null;
}

/** The position that a line claims, unchecked; null without its number or its hash. */
export function statedEnd(line: string): ChainEnd | null {
  const count = /^\{"n":([1-9]\d{0,14}),/.exec(line)?.[1];
  const head = /^,"hash":"([0-9a-f]{64})"\}$/.exec(line.slice(-TAIL_LENGTH))?.[1];
  return count === undefined || head === undefined ? null : { count: Number(count), head };
}

function linked(previous: string, hashed: string): string {
  return hash('sha256', previous + hashed);
}
