import type { TdxEvent } from '../evidence/attestation.ts';
import { MAX_OWN_EVENTS } from './limits.ts';
import { malformedLog } from './log-error.ts';
import { TcgLogReader, type TcgRecord } from './tcg-log.ts';

const END_MARK = 0xffff_ffff;

/** Names of the ACPI DATA events, in order of appearance. */
const ACPI_NAMES = ['acpi-loader', 'acpi-rsdp', 'acpi-tables'] as const;
const EV_PLATFORM_CONFIG_FLAGS = 10;
const ACPI_DATA = Buffer.from('ACPI DATA', 'latin1');

/**
 * Parses the ACPI CCEL event log (TCG crypto-agile format, notes/attestation.md section 2.1) into boot events, and
 * labels ACPI DATA events. Drops events of measurement register 0 (MRTD) and converts the other register numbers to
 * RTMR indices.
 * @throws VerificationError EVENT_LOG_MALFORMED when truncated, unterminated or out of bounds
 */
export function parseCcel(table: Uint8Array): TdxEvent[] {
  const reader = new TcgLogReader(table);
  const events: TdxEvent[] = [];
  for (let count = 0; reader.peek() !== END_MARK; count++) {
    if (count >= MAX_OWN_EVENTS) malformedLog(`more than ${MAX_OWN_EVENTS} events`);
    const record = reader.record();
    // OVMF fills the rest of the table with 0xFF, td-shim with zeros.
    if (isZeros(record)) break;
    const event = bootEvent(record);
    if (event !== null) events.push(event);
  }
  return labelAcpiEvents(events);
}

/** True for the three kinds of events whose payload is the marker text `ACPI DATA`. */
export function isAcpiData(event: TdxEvent): boolean {
  return event.imr === 0 && event.eventType === EV_PLATFORM_CONFIG_FLAGS && ACPI_DATA.equals(event.eventPayload);
}

function isZeros({ register, eventType, digests, payload }: TcgRecord): boolean {
  return register === 0 && eventType === 0 && digests.length === 0 && payload.length === 0;
}

function labelAcpiEvents(events: readonly TdxEvent[]): TdxEvent[] {
  let seen = 0;
  return events.map((event) => (isAcpiData(event) ? { ...event, event: ACPI_NAMES[seen++] ?? '' } : event));
}

function bootEvent({ register, eventType, digests: [first, ...more], payload }: TcgRecord): TdxEvent | null {
  if (register === 0) return null;
  if (first === undefined || more.length > 0) return malformedLog('event without exactly one digest');
  if (register > 4) return malformedLog(`event of measurement register ${register}`);
  return {
    imr: register - 1,
    eventType,
    digest: first.digest,
    event: '',
    eventPayload: payload,
    version: 1,
    preimage: null,
  };
}
