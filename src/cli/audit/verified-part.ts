// verified.json, beside the files of a saved log, says how far they were verified. The next command goes on from there.
import { statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { NO_RECORDS } from '../../kms/audit/chain.ts';
import { headerOfFile, readLogFile } from '../../kms/audit/read-log.ts';
import { expiryIn } from '../../kms/audit/retention.ts';
import type { LogRecord } from '../../kms/audit/segment.ts';
import { firstRecordOf, MAX_SEGMENT, segmentNames } from '../../kms/audit/segment-files.ts';
import { summarize } from '../../kms/audit/summary.ts';
import { SUMMARY_FILE } from '../../kms/audit/summary-file.ts';
import { checkpointIn, LogCheck, type LogReport } from '../../kms/audit/verify-log.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import { readWholeFile } from '../../lib/files/read-file.ts';
import { withLogProgress } from './log-progress.ts';

export const VERIFIED_FILE = 'verified.json';
/** Milliseconds of verification that an interruption may cost. */
const SAVE_MS = 60_000;

const schema = z.object({
  version: z.literal(1),
  log: z.string(),
  root: z.string(),
  /** The records from `first` to the signature at `end` were verified as one chain. */
  first: z.int(),
  end: z.object({ count: z.int(), head: z.string() }),
  /** Size and modification time of each verified file that has to stay, by name. */
  files: z.record(z.string(), z.string()),
  /** The last record whose deletion the KMS has signed here, by the name of its log. */
  deleted: z.record(z.string(), z.number()),
  /** The records that count only with a signature, which the log's summary does not check. By `kindOf`. */
  records: z.record(z.string(), z.record(z.string(), z.unknown())),
});

export type VerifiedPart = z.infer<typeof schema>;

interface VerifyRestOptions {
  /** Verified files up to this record may have left the folder. */
  readonly deleted: number;
  /** True to read the verified files again too. */
  readonly isFull?: boolean;
  readonly onUnsigned?: (record: LogRecord) => void;
}

export const beginsBy = (name: string, record: number): boolean => (firstRecordOf(name) ?? 0) <= record;

/**
 * Nothing counts as verified if the file is absent or damaged, or is of another log or root.
 * @param root secp256k1 public key, hex; null for the one that the log names
 */
export async function verifiedPart(directory: string, root: string | null): Promise<VerifiedPart> {
  const last = (await segmentNames(directory)).at(-1);
  const header = last === undefined ? null : await headerOfFile(join(directory, last));
  const identity = { log: header?.log ?? '', root: root ?? header?.root ?? '' };
  const stored = await readWholeFile(join(directory, VERIFIED_FILE), MAX_SEGMENT)
    .then((bytes) => schema.parse(JSON.parse(bytes.toString())))
    .catch(() => null);
  if (stored?.log === identity.log && stored.root === identity.root) return stored;
  return { version: 1, ...identity, first: 1, end: NO_RECORDS, files: {}, deleted: {}, records: {} };
}

/**
 * Verifies from the file with the last verified signature, or from an earlier one that has changed or come back. It
 * extends `part` and stores it. The caller judges the files that are missing before that one.
 */
export async function verifyRest(
  directory: string,
  part: VerifiedPart,
  { deleted, isFull = false, onUnsigned = () => undefined }: VerifyRestOptions,
): Promise<LogReport> {
  const { log, root, end: known } = part;
  const all = await segmentNames(directory);
  const resumed = all.findLast((name) => beginsBy(name, known.count)) ?? '';
  const isVerified = (name: string): boolean =>
    name < resumed &&
    !beginsBy(name, part.first - 1) &&
    (beginsBy(name, deleted) || part.files[name] === stampOf(directory, name));
  const names = isFull ? all : all.slice(all.findIndex((name) => !isVerified(name)));

  // The known hash ties these files to those that are not read. Without its file, a new chain begins.
  let isLinked = resumed === '';
  let first = isLinked ? Infinity : part.first;
  let deletions: Record<string, number> = {};
  const onSigned = (record: LogRecord): void => {
    const end = { count: Number(record['n']), head: String(record['hash']) };
    first = Math.min(first, end.count);
    isLinked ||= end.head === known.head;
    const kind = kindOf(record);
    if (kind !== null) part.records[kind] ??= record;
    // A KMS signs its own deletion at once. One that it found at its start is anybody's.
    if (record['event'] === 'start') deletions = {};
    else if (record['event'] !== undefined) Object.assign(deletions, deletionIn(record, log));
    if (record['checkpoint'] === undefined || checkpointIn(record)?.log !== log) return;
    for (const [name, last] of Object.entries(deletions)) part.deleted[name] = Math.max(part.deleted[name] ?? 0, last);
    if (isLinked) [part.first, part.end] = [first, end];
  };

  const stamps = new Map<string, string>();
  const save = async (): Promise<void> => {
    if (part.end === known) return;
    const files = [...Object.entries(part.files), ...stamps];
    part.files = Object.fromEntries(
      files.filter(([name]) => beginsBy(name, part.end.count) && !beginsBy(name, deleted)),
    );
    // An archive may be read-only. Without this file, the next command only verifies more.
    await new DurableFiles()
      .replace(join(directory, VERIFIED_FILE), JSON.stringify(part), 0o600)
      .catch(() => undefined);
  };
  const check = new LogCheck({ root: root || null, checkpoints: [], isPartial: true, onSigned, onUnsigned });
  await withLogProgress('Verifying', async (onFile) => {
    const lastName = names.at(-1) ?? '';
    let savedAt = performance.now();
    for (const name of names) {
      onFile(name, lastName);
      stamps.set(name, stampOf(directory, name));
      check.file(name, await readLogFile(directory, name), name === lastName);
      if (performance.now() - savedAt < SAVE_MS) continue;
      await save();
      savedAt = performance.now();
    }
  });
  await save();
  const report = check.report();
  if (isLinked || report.problems.length > 0) return report;
  return { ...report, problems: [`it was cut or rewritten: it lacks the record ${known.count} that was verified`] };
}

/** Rotations decide by the summary, so it must have the verified records before their files leave. */
export async function summarizeVerified(directory: string, { first, problems }: LogReport): Promise<void> {
  const lastName = (await segmentNames(directory)).at(-1) ?? '';
  const inSteps = (): Promise<boolean> =>
    withLogProgress('Summarizing', async (onFile) => {
      for (let through = ''; ; onFile(through, lastName)) {
        const { nextFile, isWhole } = await summarize(directory, { through });
        if (nextFile === null) return isWhole;
        through = nextFile;
      }
    });
  if ((await inSteps()) || first > 1 || problems.length > 0) return;
  // The files are whole, so the summary is from a time when one was missing or damaged.
  await rm(join(directory, SUMMARY_FILE)).then(inSteps, () => undefined);
}

function stampOf(directory: string, name: string): string {
  const { size, mtimeMs } = statSync(join(directory, name));
  return `${size} ${mtimeMs}`;
}

/** One record of each kind is kept: every handover, a release for each OS image, and the starts that name other logs. */
function kindOf({ n, release, osImageHash, otherLogs }: LogRecord): string | null {
  if (release === 'GetKmsKey') return `handover ${Number(n)}`;
  if (typeof osImageHash === 'string') return `image ${osImageHash}`;
  return otherLogs === undefined ? null : `logs ${JSON.stringify(otherLogs)}`;
}

function deletionIn(record: LogRecord, log: string): Record<string, number> {
  const [{ archived }, expiry] = [record, expiryIn(record)];
  if (expiry !== null) return { [log]: expiry.through };
  return isJsonObject(archived) ? { [String(archived['log'])]: Number(archived['last']) } : {};
}
