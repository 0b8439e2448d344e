// The file that keeps the summary of a log (spec/audit-log.md section 6).
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { DurableFiles, isTemporary } from '../../lib/files/durable-files.ts';
import { freeBytesAt } from '../store/disk-probes.ts';
import { type ChainEnd, follow, NO_RECORDS, recordLine } from './chain.ts';
import { type Fact, factSchema, LogFacts } from './log-facts.ts';
import { readLines } from './read-log.ts';
import { parseRecord } from './segment.ts';

export const SUMMARY_FILE = 'summary';
const FACTS_PER_LINE = 100;
/** Bytes: more than a fact takes. */
const FACT_BYTES = 512;

const positionSchema = z.object({
  version: z.literal(1),
  log: z.string(),
  firstFile: z.string(),
  file: z.string(),
  offset: z.int().min(0),
  /** null where the next record cannot be checked against the one before it. */
  end: z.object({ count: z.number(), head: z.string() }).nullable(),
  /** The first file that could not be read; "" for none. */
  unreadFile: z.string(),
  hasGap: z.boolean(),
  /** With a gap: the number of files up to `file`. */
  files: z.int().optional(),
  /** With a gap: the last change of a file before `file`, in Unix milliseconds. */
  changedAt: z.number().optional(),
});
const lineSchema = z.object({ facts: z.array(factSchema).default([]), position: positionSchema.optional() });

export interface StoredSummary {
  readonly facts: LogFacts;
  readonly position: z.infer<typeof positionSchema>;
}

/** null if it is missing, damaged or of another version. */
export async function loadSummary(directory: string): Promise<StoredSummary | null> {
  const facts = new LogFacts();
  let end: ChainEnd = NO_RECORDS;
  let position: StoredSummary['position'] | undefined;
  try {
    await readLines(join(directory, SUMMARY_FILE), 0, (line) => {
      const [next, content] = [follow(end, line), lineSchema.parse(parseRecord(line))];
      for (const fact of content.facts) facts.add(fact);
      if (next === null || !facts.trim()) throw new Error('the summary is damaged');
      [end, position] = [next, content.position];
    });
  } catch (error) {
    // These say nothing about the file, whose facts may be nowhere else.
    if (['EMFILE', 'ENFILE', 'ENOMEM'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
    return null;
  }
  return position === undefined ? null : { facts, position };
}

/** Returns false if it would take most of the room that is left, which releases need more. */
export async function saveSummary(directory: string, { facts: { all }, position }: StoredSummary): Promise<boolean> {
  for (const name of (await readdir(directory)).filter(isTemporary))
    if (name.startsWith(`.${SUMMARY_FILE}.`)) await rm(join(directory, name), { force: true });
  if (((await freeBytesAt(directory)) ?? Infinity) < 2 * FACT_BYTES * (all.length + 1)) return false;
  await new DurableFiles().replace(join(directory, SUMMARY_FILE), linesOf(all, position), 0o600);
  return true;
}

function* linesOf(facts: readonly Fact[], position: StoredSummary['position']): Generator<string> {
  let end = NO_RECORDS;
  for (let at = 0; at < facts.length; at += FACTS_PER_LINE) {
    const next = recordLine(end, `"facts":${JSON.stringify(facts.slice(at, at + FACTS_PER_LINE))}`);
    yield `${next.line}\n`;
    end = next.end;
  }
  yield `${recordLine(end, `"position":${JSON.stringify(position)}`).line}\n`;
}
