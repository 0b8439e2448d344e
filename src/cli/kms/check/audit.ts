import { existsSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { logDirectories } from '../../../kms/audit/epoch-logs.js';
import { allocatedRoom } from '../../../kms/audit/segment-files.js';
import type { KmsConfig } from '../../../kms/config/kms-config.js';
import { auditProblem } from '../../../kms/readiness/checks.js';
import { whyUnwritable } from '../../../lib/files/why-unwritable.js';
import { type Outcome, outcomeOf, type Trial, trial } from './trial.js';

/** Bytes of a usual record. */
const RECORD = 1024;

/**
 * Runs the readiness check of the audit log on what can be seen without writing.
 * @param config as `withActualAudit` gives it
 */
export function tryAudit({ audit, keyringDir, certDir }: KmsConfig): Promise<Trial> {
  const usual = join(keyringDir ?? certDir, 'audit');
  const directory = audit.directory ?? usual;
  return trial('audit log', directory, async () => {
    if (directory !== '') return inspect(directory, audit.segmentBytes);
    const cause = (await whyUnwritable(usual)) ?? 'core.audit.directory is ""';
    return { status: 'warning', says: `has no folder, so records go to the log of the process: ${cause}` };
  });
}

async function inspect(directory: string, segmentBytes: number): Promise<Outcome> {
  const logs = await logDirectories(directory).catch((error: NodeJS.ErrnoException) =>
    error.code === 'ENOENT' || error.code === 'ENOTDIR' ? [] : Promise.reject(error),
  );
  const newest = logs.at(-1);
  const room = newest === undefined ? 0 : await allocatedRoom(newest, segmentBytes);
  const freeBytes = await freeBytesAt(resolve(directory));
  const nextProblem = (freeBytes ?? Infinity) < segmentBytes ? 'the disk has no room for a new file of the log' : null;
  const problem = (await whyUnwritable(directory)) ?? (room < RECORD ? nextProblem : null);
  const says =
    freeBytes === null ? 'may be written; its disk does not tell its size' : 'may be written, and its disk has room';
  return outcomeOf(auditProblem({ problem, nextProblem, freeBytes }), says);
}

async function freeBytesAt(path: string): Promise<number | null> {
  if (!existsSync(path) && dirname(path) !== path) return freeBytesAt(dirname(path));
  const disk = await statfs(path).catch(() => null);
  if (disk === null || disk.blocks === 0) return null;
  if (disk.files > 0 && disk.ffree === 0) return 0;
  // Root may use the reserved blocks.
  return (process.geteuid?.() === 0 ? disk.bfree : disk.bavail) * disk.bsize;
}
