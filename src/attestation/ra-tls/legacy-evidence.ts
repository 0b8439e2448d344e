import { RUNTIME_EVENT_TYPE } from '../event-log/runtime-event.ts';
import { parseEventLog } from '../event-log/tdx-event-json.ts';
import type { Attestation } from '../evidence/attestation.ts';
import { parseQuote } from '../tdx/quote.ts';
import { wireFor } from '../wire/decode.ts';

/**
 * Converts the evidence of older certificates, a TDX quote and an event log, into an attestation. All run-time events
 * count, whichever register they name, and the report data are those of the quote (notes/attestation.md section 9.2).
 * @throws VerificationError EVENT_LOG_MALFORMED, QUOTE_…
 */
export function legacyAttestation(quote: Uint8Array, eventLogJson: string): Attestation {
  const eventLog = parseEventLog(eventLogJson);
  const runtimeEvents = eventLog
    .filter((event) => event.eventType === RUNTIME_EVENT_TYPE)
    .map(({ event, eventPayload, version }) => ({ event, payload: eventPayload, version }));
  const { reportData } = parseQuote(quote).report;
  return {
    wire: wireFor(runtimeEvents),
    platform: { kind: 'tdx', quote, eventLog },
    stack: { kind: 'dstack', reportData, runtimeEvents, config: '', reportDataPayload: null },
  };
}
