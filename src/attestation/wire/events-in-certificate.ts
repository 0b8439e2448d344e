import { asTdxEvent } from '../event-log/runtime-event.ts';
import type { Attestation, RuntimeEvent, TdxEvent } from '../evidence/attestation.ts';
import { encodeAttestation, wireFor } from './decode.ts';

const EMPTY = new Uint8Array();

/**
 * Size of these run-time events in the evidence inside a certificate, in bytes: that of an encoded attestation with
 * nothing else in it. Payloads appear there twice, and those of version 2 also in the preimage, which takes four times
 * their size.
 */
export function bytesInCertificate(events: readonly RuntimeEvent[]): number {
  const attestation: Attestation = {
    wire: wireFor(events),
    platform: { kind: 'tdx', quote: EMPTY, eventLog: events.map(withoutDigest) },
    stack: {
      kind: 'dstack',
      reportData: new Uint8Array(64),
      runtimeEvents: events,
      config: '',
      reportDataPayload: null,
    },
  };
  return encodeAttestation(attestation).length;
}

/** The form that `stripForCertificate` gives the event. */
function withoutDigest(event: RuntimeEvent): TdxEvent {
  return { ...asTdxEvent(event, { withPreimage: true }), digest: EMPTY };
}
