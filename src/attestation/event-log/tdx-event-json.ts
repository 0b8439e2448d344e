import { perObject } from '../../lib/async/per-object.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { JsonFields } from '../../lib/encoding/json-fields.ts';
import { parseIfJson } from '../../lib/encoding/json-limits.ts';
import type { TdxEvent } from '../evidence/attestation.ts';
import { MAX_ATTESTATION_BYTES, MAX_EVENTS } from '../wire/limits.ts';
import { eventFields, eventVersion, hashedText, malformedLog } from './log-error.ts';

const MAX_U32 = 0xffff_ffff;

/**
 * The event log in the form of GetQuote's answer: a compact JSON array in field order, bytes as lower-case hex,
 * `version` only when 2 and `preimage` only when there is one (notes/attestation.md section 2.2).
 */
export function formatEventLog(events: readonly TdxEvent[]): string {
  return formatted(events).json;
}

/** Kept for as long as the log: recorded evidence has the same one in every answer. */
const formatted = perObject((events: readonly TdxEvent[]) => ({ json: JSON.stringify(events.map(tdxEventJson)) }));

/** One event in the JSON form of `formatEventLog`. */
export function tdxEventJson(event: TdxEvent): Readonly<Record<string, string | number>> {
  return {
    imr: event.imr,
    event_type: event.eventType,
    digest: hex(event.digest),
    event: event.event,
    event_payload: hex(event.eventPayload),
    ...(event.version === 2 ? { version: 2 } : {}),
    ...(event.preimage === null ? {} : { preimage: event.preimage }),
  };
}

/**
 * Parses the output of `formatEventLog`; `digest`, `version` and `preimage` may be missing, unknown keys are ignored.
 * At most 512 KiB of text and 1,024 events, as in a whole attestation.
 * @throws VerificationError EVENT_LOG_MALFORMED naming the event and field
 */
export function parseEventLog(json: string): TdxEvent[] {
  if (json.length > MAX_ATTESTATION_BYTES) malformedLog(`more than ${MAX_ATTESTATION_BYTES} characters`);
  const list = parseIfJson(json, (cause) => malformedLog('not JSON', { cause }));
  if (!Array.isArray(list)) return malformedLog('not an array');
  if (list.length > MAX_EVENTS) malformedLog(`more than ${MAX_EVENTS} events`);
  return list.map((item: unknown, i) => tdxEvent(eventFields(item, `event ${i}`)));
}

function tdxEvent(fields: JsonFields): TdxEvent {
  return {
    imr: fields.integer('imr', MAX_U32),
    eventType: fields.integer('event_type', MAX_U32),
    digest: fields.has('digest') ? fields.hex('digest', null) : new Uint8Array(),
    event: hashedText(fields, 'event'),
    eventPayload: fields.hex('event_payload', null),
    version: eventVersion(fields),
    preimage: fields.optionalString('preimage') === null ? null : hashedText(fields, 'preimage'),
  };
}
