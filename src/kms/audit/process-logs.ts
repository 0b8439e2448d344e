import { createHash } from 'node:crypto';
import { FormatError } from '../../lib/errors/format-error.ts';
import { rootOf } from './log-checkpoint.ts';
import { follow, statedEnd } from './chain.ts';
import { headerOf, type LogRecord, parseRecord, type SegmentHeader } from './segment.ts';
import { checkpointIn, LogCheck, type LogReport, type VerifyLogOptions } from './verify-log.ts';

/** Records are held in memory. */
const MAX_MIB = 512;
const MAX_LOGS = 10_000;

/** Characters kept of a line: far more than a record has. */
const MAX_LINE = 1024 * 1024;
/** A line in a file under /var/log/pods; `P` says that it continues in the next. */
const CRI_LINE = /^\d{4}-\S+ std(?:out|err) ([FP]) /;
const RECORD_MEMBER = '"record":';

/** The records that one run of a KMS wrote to its process's log under one root. */
export class ProcessAuditLog {
  /** Host name and process id. In Kubernetes the former is the pod's name. */
  readonly source: string;
  /** True when a damaged line follows the last record. Elsewhere a lost record shows as a gap. */
  isCutShort = false;
  readonly #lines: string[] = [];
  #identity: Pick<SegmentHeader, 'log' | 'root'> | null = null;

  constructor(source: string) {
    this.source = source;
  }

  /** As its header or, where log rotation took that, its first checkpoint states; "" without either. */
  get identity(): Pick<SegmentHeader, 'log' | 'root'> {
    return this.#identity ?? { log: '', root: '' };
  }

  isContinuedBy(line: string): boolean {
    const end = statedEnd(this.#lines.at(-1) ?? '');
    return end !== null && follow(end, line) !== null;
  }

  add(line: string): void {
    this.#lines.push(line);
    this.isCutShort = false;
    if (this.#identity !== null) return;
    const record = parseRecord(line) ?? {};
    const checkpoint = checkpointIn(record);
    this.#identity = checkpoint === null ? headerOf(record) : { log: checkpoint.log, root: rootOf(checkpoint) };
  }

  verify(options: Omit<VerifyLogOptions, 'directory'>): LogReport {
    const check = new LogCheck(options);
    const [first = ''] = this.#lines;
    const [record, end] = [parseRecord(first), statedEnd(first)];
    const isRotated = record !== null && end !== null && headerOf(record) === null;
    if (isRotated) {
      // Its hash cannot be recomputed without the record before it, so the verified part begins with the next.
      check.resume({ ...this.identity, previous: end.head }, end);
      if (record['release'] !== undefined) options.onRelease?.({ ...record, unverified: true });
    }
    const lines = this.#lines.slice(isRotated ? 1 : 0);
    check.file(this.source, Buffer.concat(lines.map((line) => Buffer.from(`${line}\n`))), true);
    const report = check.report();
    const cut = this.isCutShort ? [`a line after record ${report.last} is damaged or cut short`] : [];
    return { ...report, problems: [...report.problems, ...cut] };
  }
}

/**
 * Sorts the lines of any number of processes into their audit logs. Repeated lines count once: log shippers deliver at
 * least once, and dumps overlap.
 * @throws FormatError when there are too many
 */
export async function readProcessLogs(input: Parameters<typeof auditLines>[0]): Promise<readonly ProcessAuditLog[]> {
  const logs: ProcessAuditLog[] = [];
  const bySource = new Map<string, readonly ProcessAuditLog[]>();
  const seen = new Set<string>();
  let log: ProcessAuditLog | undefined;
  let size = 0;
  for await (const entry of auditLines(input)) {
    const { record: line, hostname, pid } = entry ?? {};
    if (typeof line !== 'string' || statedEnd(line) === null) {
      if (log !== undefined) log.isCutShort = true;
      continue;
    }
    const digest = createHash('sha256').update(line).digest('base64');
    if (seen.has(digest)) continue;
    seen.add(digest);
    const source = `${typeof hostname === 'string' ? hostname.slice(0, 253) : '?'}[${typeof pid === 'number' ? pid : '?'}]`;
    // Newest first. While a root is rotated, a process writes two logs.
    const open = bySource.get(source) ?? [];
    log = line.startsWith('{"n":1,')
      ? undefined
      : (open.slice(1).find((older) => older.isContinuedBy(line)) ?? open[0]);
    if (log === undefined) {
      logs.push((log = new ProcessAuditLog(source)));
      bySource.set(source, [log, ...open.slice(0, 1)]);
    }
    log.add(line);
    if ((size += line.length) > MAX_MIB * 2 ** 20 || logs.length > MAX_LOGS)
      throw new FormatError(`it has over ${MAX_MIB} MiB of records or ${MAX_LOGS} logs: split it by pod or by time`);
  }
  return logs;
}

/**
 * The lines of a process's log that hold audit records; null for one that is damaged. Reads the output of `kubectl
 * logs`, `docker logs` and `journalctl` with their prefixes, and the files of CRI runtimes and Docker.
 */
export async function* auditLines(
  input: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): AsyncGenerator<LogRecord | null> {
  let line = '';
  for await (const stored of linesOf(input)) {
    const { text, continues } = unwrap(stored);
    line = (line + text).slice(0, MAX_LINE);
    if (continues) continue;
    if (line.includes(RECORD_MEMBER)) {
      const entry = parseRecord(line.slice(line.indexOf('{')));
      if (entry === null || entry['msg'] === 'audit') yield entry;
    }
    line = '';
  }
  if (line.includes(RECORD_MEMBER)) yield null;
}

function unwrap(stored: string): { readonly text: string; readonly continues: boolean } {
  const cri = CRI_LINE.exec(stored);
  if (cri !== null) return { text: stored.slice(cri[0].length), continues: cri[1] === 'P' };
  const docker = stored.startsWith('{"log":') ? parseRecord(stored)?.['log'] : null;
  return typeof docker === 'string'
    ? { text: docker, continues: !docker.endsWith('\n') }
    : { text: stored, continues: false };
}

async function* linesOf(input: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): AsyncGenerator<string> {
  // A damaged byte must cost one line, and not the whole log. The chain of hashes shows each record that it has changed.
  const decoder = new TextDecoder();
  let rest = '';
  for await (const chunk of input) {
    const parts = decoder.decode(chunk, { stream: true }).split(/[\r\n]/);
    if (rest.length < MAX_LINE) rest += parts[0];
    for (const part of parts.slice(1)) {
      if (rest !== '') yield rest;
      rest = part;
    }
  }
  if (rest !== '') yield rest;
}
