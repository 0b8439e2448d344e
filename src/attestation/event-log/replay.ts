import { createHash } from 'node:crypto';
import type { RuntimeEvent, TdxEvent } from '../evidence/attestation.js';
import { eventDigest, type EventHash, RUNTIME_EVENT_TYPE } from './runtime-event.js';

const SIZES: Readonly<Record<EventHash, number>> = { sha384: 48, sha256: 32 };

/**
 * Replays run-time events into a register: from zeros, H(register ‖ digest) per event. Digests are always recomputed.
 * With `stopAfter`, the first event of that name is the last one counted (notes/attestation.md section 2.3).
 * @returns 48 bytes for sha384, 32 for sha256
 */
export function replayRuntimeEvents(
  events: readonly RuntimeEvent[],
  hash: EventHash,
  stopAfter: string | null = null,
): Uint8Array {
  let register: Uint8Array = new Uint8Array(SIZES[hash]);
  for (const event of events) {
    register = extend(register, eventDigest(event, hash), hash);
    if (event.event === stopAfter) break;
  }
  return register;
}

/** The register after all events, and after the first one called `mark` (the same when there is none), in one pass. */
export function replayWithMark(
  events: readonly RuntimeEvent[],
  hash: EventHash,
  mark: string,
): { readonly end: Uint8Array; readonly atMark: Uint8Array } {
  let end: Uint8Array = new Uint8Array(SIZES[hash]);
  let atMark: Uint8Array | null = null;
  for (const event of events) {
    end = extend(end, eventDigest(event, hash), hash);
    if (event.event === mark) atMark ??= end;
  }
  // Not a Buffer: results cross threads, which make plain arrays of them.
  return { end, atMark: new Uint8Array(atMark ?? end) };
}

/**
 * Replays a TDX event log into RTMR `imr` (0 to 3), 48 bytes. Digests of run-time events are recomputed from their
 * content; those of boot events are taken from the log (notes/attestation.md sections 2.1 and 2.2).
 */
export function replayRtmr(events: readonly TdxEvent[], imr: number): Uint8Array {
  let register: Uint8Array = new Uint8Array(48);
  for (const event of events) if (event.imr === imr) register = extend(register, effectiveDigest(event), 'sha384');
  return register;
}

/** The digest to replay: recomputed for run-time events, taken from the log for others. */
function effectiveDigest(event: TdxEvent): Uint8Array {
  if (event.eventType !== RUNTIME_EVENT_TYPE) return event.digest;
  return eventDigest({ event: event.event, payload: event.eventPayload, version: event.version }, 'sha384');
}

function extend(register: Uint8Array, digest: Uint8Array, hash: EventHash): Uint8Array {
  return createHash(hash).update(register).update(digest).digest();
}
