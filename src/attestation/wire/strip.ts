import { perObject } from '../../lib/async/per-object.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { isAcpiData } from '../event-log/ccel.ts';
import { eventDigest, eventPreimage, RUNTIME_EVENT_TYPE, RUNTIME_IMR } from '../event-log/runtime-event.ts';
import type { Attestation, TdxEvent } from '../evidence/attestation.ts';

const EMPTY = new Uint8Array();

/**
 * The form of evidence inside a certificate (notes/attestation.md section 2.6): run-time events without their digests,
 * which every verifier recomputes anyway, and on plain TDX the three ACPI DATA events that launch measurement needs.
 * Evidence without an event log is returned unchanged.
 */
export function stripForCertificate(attestation: Attestation): Attestation {
  const { platform } = attestation;
  if (platform.kind !== 'tdx' && platform.kind !== 'gcp-tdx') return attestation;
  const eventLog = platform.kind === 'tdx' ? withAcpiData(platform.eventLog) : withoutAcpiData(platform.eventLog);
  return { ...attestation, platform: { ...platform, eventLog } };
}

/** The same log gives the same list, whose encoding is then kept too. */
const withAcpiData = perObject((events: readonly TdxEvent[]): readonly TdxEvent[] =>
  events.flatMap((event) => (event.imr === RUNTIME_IMR ? stripEvent(event) : isAcpiData(event) ? event : [])),
);

const withoutAcpiData = perObject((events: readonly TdxEvent[]): readonly TdxEvent[] =>
  events.filter(({ imr }) => imr === RUNTIME_IMR).map(stripEvent),
);

/**
 * The `event_log` of GetQuote: every event, boot events without payload (except the ACPI DATA markers), V2 events with
 * their preimage (notes/attestation.md section 2.6). Every event has its digest, from which the published SDKs replay the
 * registers.
 */
export const stripForQuoteAnswer = perObject((events: readonly TdxEvent[]): readonly TdxEvent[] =>
  events.map((event) => {
    if (event.eventType === RUNTIME_EVENT_TYPE) return completed(event);
    return isAcpiData(event) ? event : stripEvent(event);
  }),
);

function stripEvent(event: TdxEvent): TdxEvent {
  return event.eventType === RUNTIME_EVENT_TYPE ? { ...event, digest: EMPTY } : { ...event, eventPayload: EMPTY };
}

/** Evidence that came through another agent may lack digest and preimage. */
function completed(event: TdxEvent): TdxEvent {
  const measured = { event: event.event, payload: event.eventPayload, version: event.version };
  return {
    ...event,
    digest: event.digest.length > 0 ? event.digest : eventDigest(measured, 'sha384'),
    preimage: event.version === 2 ? hex(eventPreimage(measured)) : event.preimage,
  };
}
