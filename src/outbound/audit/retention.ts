import { constants } from 'node:fs';
import { open, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { messageChain } from '../../errors/base.js';
import type { Log } from '../../log/log.js';
import { DurableFiles } from '../store/durable-files.js';
import { headerOf, type LogRecord, parseRecord } from './segment.js';
import { segmentNames } from './segment-files.js';

const HOUR_MS = 3_600_000;
/** Bytes: more than the first record of a file has. */
const HEADER_BYTES = 1024;

/** What a retention record says: the KMS deleted all records up to `through`, written before `before` (ISO 8601). */
export interface Expiry {
  readonly through: number;
  readonly before: string;
}

export interface RetentionOptions {
  readonly directory: string;
  readonly days: number;
  readonly audit: { appendSigned(record: object): Promise<void> };
  readonly log: Log;
}

/** null for any other record. */
export function expiryIn({ event, through, before }: LogRecord): Expiry | null {
  return event === 'retention' && typeof through === 'number' && typeof before === 'string'
    ? { through, before }
    : null;
}

/** Deletes expired files now and every hour. Returns a function that stops it. */
export function startRetention(options: RetentionOptions): () => Promise<void> {
  let running = Promise.resolve();
  const run = (): void => {
    running = running
      .then(() => deleteExpired(options, Date.now()))
      .catch((error: unknown) =>
        options.log.warn({ error: messageChain(error) }, 'expired audit files were not deleted'),
      );
  };
  run();
  const timer = setInterval(run, HOUR_MS).unref();
  return () => {
    clearInterval(timer);
    return running;
  };
}

/**
 * A file has expired when the one after it was begun before the cutoff. The deletion is recorded and signed first, and
 * goes oldest first, so the log verifies wherever it is interrupted.
 */
export async function deleteExpired({ directory, days, audit, log }: RetentionOptions, nowMs: number): Promise<void> {
  const before = new Date(nowMs - days * 24 * HOUR_MS).toISOString();
  const names = await segmentNames(directory);
  let [files, through] = [0, 0];
  for (const name of names.slice(1)) {
    const start = await startOf(join(directory, name));
    // The newest file is empty until its first write.
    if (start === null && name !== names.at(-1)) log.warn({ file: name }, 'audit retention stops at a damaged file');
    if (start === null || start.time >= before) break;
    [files, through] = [files + 1, start.n - 1];
  }
  if (files === 0) return;
  await audit.appendSigned({ event: 'retention', days, through, before });
  const disk = new DurableFiles();
  for (const name of names.slice(0, files)) {
    await unlink(join(directory, name));
    await disk.syncDirectory(directory);
  }
  log.info({ files, through, before }, 'deleted expired audit files');
}

async function startOf(path: string): Promise<{ readonly n: number; readonly time: string } | null> {
  const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  const { buffer } = await file.read(Buffer.alloc(HEADER_BYTES)).finally(() => file.close());
  const record = parseRecord(buffer.toString('utf8').split('\n')[0] ?? '') ?? {};
  const { n, time } = record;
  return headerOf(record) !== null && typeof n === 'number' && typeof time === 'string' ? { n, time } : null;
}
