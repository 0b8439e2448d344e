import { type LogRecord, parseRecord } from './segment.js';

/** Characters kept of a line: far more than a record has. */
const MAX_LINE = 1024 * 1024;
/** A line in a file under /var/log/pods; `P` says that it continues in the next. */
const CRI_LINE = /^\d{4}-\S+ std(?:out|err) ([FP]) /;
const RECORD_MEMBER = '"record":';

/**
 * The lines of a process's log that hold audit records; null for one that is damaged. Reads the output of `kubectl
 * logs`, `docker logs` and `journalctl` with their prefixes, and the files of CRI runtimes and Docker.
 */
export async function* auditLines(
  input: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): AsyncGenerator<LogRecord | null> {
  let line = '';
  for await (const stored of lines(input)) {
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

async function* lines(input: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): AsyncGenerator<string> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let rest = '';
  for await (const chunk of input) {
    // Windows PowerShell redirects into UTF-16.
    decoder ??= new TextDecoder(chunk[0] === 0xff ? 'utf-16le' : chunk[0] === 0xfe ? 'utf-16be' : 'utf-8');
    const parts = decoder.decode(chunk, { stream: true }).split(/[\r\n]/);
    if (rest.length < MAX_LINE) rest += parts[0];
    for (const part of parts.slice(1)) {
      if (rest !== '') yield rest;
      rest = part;
    }
  }
  if (rest !== '') yield rest;
}
