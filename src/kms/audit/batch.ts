import type { AuditKeys, LogCheckpoint } from './log-checkpoint.ts';
import { type ChainEnd, recordLine } from './chain.ts';
import { checkpointJson } from './read-checkpoint.ts';
import { FORMAT_VERSION, type SegmentHeader } from './segment.ts';

/** Records after which a checkpoint follows. */
export const CHECKPOINT_RECORDS = 1_000;

/** Lines for one write, and where the log stands after it. */
export interface Batch {
  readonly bytes: Buffer;
  readonly end: ChainEnd;
  readonly latest: string;
  /** null when it contains none. */
  readonly checkpoint: LogCheckpoint | null;
}

export interface BatchContent {
  readonly log: string;
  readonly root: string;
  /** The latest time of any record so far, ISO 8601; "" in a new log. */
  readonly latest: string;
  /** True to begin with the header of a file. */
  readonly isFirst: boolean;
  /** Members of each record, JSON without braces. */
  readonly records: readonly string[];
  /** Number of records from which on a checkpoint follows. */
  readonly signFrom: number;
}

/** Makes the lines that follow `start`. */
export function batchAfter(
  start: ChainEnd,
  { log, root, latest: before, isFirst, records, signFrom }: BatchContent,
  keys: AuditKeys,
): Batch {
  const lines: string[] = [];
  let [end, latest] = [start, before];
  const add = (members: string): void => {
    const next = recordLine(end, members);
    lines.push(next.line);
    end = next.end;
    const time = /^"time":"([^"]+)/.exec(members)?.[1] ?? '';
    if (time > latest) latest = time;
  };
  if (isFirst) {
    const header: SegmentHeader = { log, previous: end.head, root };
    const time = new Date().toISOString();
    const segment = { version: FORMAT_VERSION, ...header, ...(latest > time && { latest }) };
    add(JSON.stringify({ time, segment }).slice(1, -1));
  }
  for (const record of records) add(record);
  let checkpoint: LogCheckpoint | null = null;
  if (end.count >= signFrom) {
    checkpoint = keys.sign({ log, ...end, time: Math.floor(Date.now() / 1000) });
    add(`${timeMember()},"checkpoint":${JSON.stringify(checkpointJson(checkpoint))}`);
  }
  return { bytes: Buffer.from(`${lines.join('\n')}\n`, 'utf8'), end, latest, checkpoint };
}

/** When a record was asked for, as a member of it. */
function timeMember(): string {
  return `"time":"${new Date().toISOString()}"`;
}

/** A record with the present time, as JSON without braces. */
export function membersOf(record: object): string {
  return `${timeMember()},${JSON.stringify(record).slice(1, -1)}`;
}
