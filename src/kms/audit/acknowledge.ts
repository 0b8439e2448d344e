import { join } from 'node:path';
import { messageChain } from '../../lib/errors/base.ts';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.ts';
import type { AuditLog } from './audit-log.ts';
import { headerOfFile } from './read-log.ts';
import { logDirectory } from './epoch-logs.ts';
import type { Growth } from './growth.ts';
import { type OwnLogs, storedLogs } from './log-pages.ts';
import type { PeerLogs } from './peer-logs.ts';
import { deleteFiles, type Retention } from './retention.ts';
import { firstRecordOf, segmentNames } from './segment-files.ts';

/** Seconds by which the administrator's clock may differ from that of the KMS. */
const CLOCK_TOLERANCE = 300;

/** The parts of the audit that administrators use. */
export interface AdministeredAudit extends OwnLogs {
  /** The log of the current root. */
  readonly log: Pick<AuditLog, 'appendSigned'>;
  readonly alarms: Pick<PeerLogs, 'look' | 'list' | 'clear'>;
  /** null without a disk. */
  readonly retention: Retention | null;
  readonly growth: Growth | null;
}

/** A statement of an administrator that has been checked, and has had no effect yet. */
interface Checked {
  /** Members for the audit record. */
  readonly record: object;
  apply(): Promise<void>;
}

/** Records that the administrator has stored elsewhere. `head` is the hash of the last one. */
export interface ArchivedRange {
  readonly log: string;
  readonly first: number;
  readonly last: number;
  readonly head: string;
}

/** One of these is set. */
export interface Statement {
  readonly alarm: string;
  readonly archived: ArchivedRange | undefined;
  readonly clock: number;
}

/** Admin.Acknowledge for the audit log. The signed record comes first, so nothing changes without one. @throws ServiceError */
export async function acknowledge(audit: AdministeredAudit, peer: string, statement: Statement): Promise<void> {
  const checked = await check(audit, statement);
  await audit.log.appendSigned({ event: 'acknowledge', peer, ...checked.record });
  await checked.apply().catch((cause: unknown) => {
    const text = `the acknowledgement is recorded, but was not carried out: ${messageChain(cause)}`;
    throw new ServiceError('NOT_READY', text, { cause });
  });
}

async function check(audit: AdministeredAudit, { alarm, archived, clock }: Statement): Promise<Checked> {
  if (archived !== undefined) return ofArchive(audit, archived);
  return alarm === '' ? ofClock(audit, clock) : ofAlarm(audit, alarm);
}

/** The record keeps the position that the alarm was about, which `peers.json` may lose. */
async function ofAlarm({ alarms }: AdministeredAudit, log: string): Promise<Checked> {
  const alarm = (await alarms.list()).find((each) => each.log === log);
  if (alarm === undefined) throw invalidArgument('this KMS has no alarm about that log');
  return { record: { alarm }, apply: () => alarms.clear(log) };
}

/** @param time of the administrator, Unix seconds */
function ofClock({ retention }: AdministeredAudit, time: number): Checked {
  if (retention === null) throw invalidArgument('this KMS keeps no audit log on a disk');
  const now = new Date();
  if (Math.abs(now.getTime() / 1000 - time) > CLOCK_TOLERANCE)
    throw invalidArgument(`the clock of this KMS shows ${now.toISOString()}, which is not your time`);
  return { record: { clock: now.toISOString() }, apply: () => retention.setTime(now.getTime()) };
}

/** The range must end where another file begins, so the newest file of a log always stays. */
async function ofArchive({ directory: base }: AdministeredAudit, range: ArchivedRange): Promise<Checked> {
  const found = (base === null ? [] : await storedLogs(base)).find(({ log }) => log === range.log);
  if (base === null || found === undefined) throw invalidArgument('the archive is of no log that this KMS has');
  const directory = logDirectory(base, found.rootEpoch);
  const names = await segmentNames(directory);
  const kept = names.find((name) => firstRecordOf(name) === range.last + 1);
  if (kept === undefined || (await headerOfFile(join(directory, kept)))?.previous !== range.head)
    throw invalidArgument(`no file of this KMS continues the archive after its record ${range.last}`);
  const first = firstRecordOf(found.firstFile) ?? 1;
  if (first > range.last) throw invalidArgument('this KMS has deleted those records already');
  if (range.first > first) throw invalidArgument(`the archive lacks records ${first} to ${range.first - 1}`);
  return {
    record: { archived: { log: range.log, first, last: range.last, head: range.head } },
    apply: () => deleteFiles(directory, names.slice(0, names.indexOf(kept))),
  };
}
