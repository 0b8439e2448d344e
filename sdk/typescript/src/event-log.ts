import { createHash } from 'node:crypto';
import { Answer } from './answer.ts';

/** A measured event. Bytes are in hex. */
export interface EventLogEntry {
  /** Register the event was measured into, 0 to 3. */
  readonly imr: number;
  readonly event_type: number;
  /** SHA-384. Empty for run-time events of a quote. */
  readonly digest: string;
  readonly event: string;
  readonly event_payload: string;
  /** 2 for events whose digest is the SHA-384 of `preimage`. */
  readonly version?: number;
  readonly preimage?: string;
}

const REGISTERS = 4;
const DIGEST_BYTES = 48;

/** Computes RTMR0 to RTMR3, in hex, from an event log: what a quote must contain if the log is true. */
export function replayRtmrs(quote: Answer): string[] {
  const entries = new Answer('/GetQuote', { event_log: quote.json('event_log') }).answers('event_log');
  // An empty log would give zeros, which look like measurements.
  if (entries.length === 0) quote.invalid('event_log', 'a list of events');
  const registers: Buffer[] = Array.from({ length: REGISTERS }, () => Buffer.alloc(DIGEST_BYTES));
  for (const entry of entries) {
    const imr = entry.count('imr');
    registers[imr] = sha384(registers[imr] ?? entry.invalid('imr', '0 to 3'), digestOf(entry));
  }
  return registers.map((register) => register.toString('hex'));
}

function digestOf(entry: Answer): Buffer {
  if (entry.text('digest', '') !== '') return Buffer.concat([entry.bytes('digest')], DIGEST_BYTES);
  if (entry.text('preimage', '') !== '') return sha384(entry.bytes('preimage'));
  const type = Buffer.alloc(4);
  type.writeUInt32LE(entry.count('event_type'));
  return sha384(type, Buffer.from(`:${entry.text('event')}:`), entry.bytes('event_payload'));
}

function sha384(...parts: readonly Uint8Array[]): Buffer {
  const hash = createHash('sha384');
  for (const part of parts) hash.update(part);
  return hash.digest();
}
