import { hash } from 'node:crypto';
import type { RuntimeEvent, TdxEvent } from '../evidence/attestation.ts';
import { type EventHash, eventPreimage, RUNTIME_EVENT_TYPE } from './runtime-event.ts';

const SIZES: Readonly<Record<EventHash, number>> = { sha384: 48, sha256: 32 };

/** A measurement register, from zeros. Digests pass as text, because allocating their bytes costs more than hashing. */
class Register {
  readonly #name: EventHash;
  /** The register's value, and room for a digest. */
  readonly #pair: Buffer;

  constructor(name: EventHash) {
    this.#name = name;
    this.#pair = Buffer.alloc(2 * SIZES[name]);
  }

  get value(): Uint8Array {
    return new Uint8Array(this.#pair.subarray(0, SIZES[this.#name]));
  }

  measure(event: RuntimeEvent): void {
    this.#pair.write(hash(this.#name, eventPreimage(event), 'binary'), SIZES[this.#name], 'binary');
    this.#pair.write(hash(this.#name, this.#pair, 'binary'), 'binary');
  }

  /** A log may have digests of any length. */
  extend(digest: Uint8Array): void {
    this.#pair.write(hash(this.#name, Buffer.concat([this.value, digest]), 'binary'), 'binary');
  }
}

/**
 * Replays run-time events into a register: from zeros, H(register ‖ digest) per event. Digests are always recomputed.
 * With `stopAfter`, the first event of that name is the last one counted (notes/attestation.md section 2.3).
 * @returns 48 bytes for sha384, 32 for sha256
 */
export function replayRuntimeEvents(
  events: readonly RuntimeEvent[],
  name: EventHash,
  stopAfter: string | null = null,
): Uint8Array {
  const register = new Register(name);
  for (const event of events) {
    register.measure(event);
    if (event.event === stopAfter) break;
  }
  return register.value;
}

/** The register after all events, and after the first one called `mark` (the same when there is none), in one pass. */
export function replayWithMark(
  events: readonly RuntimeEvent[],
  name: EventHash,
  mark: string,
): { readonly end: Uint8Array; readonly atMark: Uint8Array } {
  const register = new Register(name);
  let atMark: Uint8Array | null = null;
  for (const event of events) {
    register.measure(event);
    if (event.event === mark) atMark ??= register.value;
  }
  return { end: register.value, atMark: atMark ?? register.value };
}

/**
 * Replays a TDX event log into RTMR `imr` (0 to 3), 48 bytes. Digests of run-time events are recomputed from their
 * content; those of boot events are taken from the log (notes/attestation.md sections 2.1 and 2.2).
 */
export function replayRtmr(events: readonly TdxEvent[], imr: number): Uint8Array {
  const register = new Register('sha384');
  for (const { imr: index, eventType, digest, event, eventPayload: payload, version } of events) {
    if (index !== imr) continue;
    if (eventType === RUNTIME_EVENT_TYPE) register.measure({ event, payload, version });
    else register.extend(digest);
  }
  return register.value;
}
