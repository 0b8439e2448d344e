import { isBootEvent } from '../attestation/event-log/boot-event-names.ts';
import type { RuntimeEvent } from '../attestation/evidence/attestation.ts';
import type { AdmitEvent, EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { bytesInCertificate } from '../attestation/wire/events-in-certificate.ts';
import { invalidArgument, ServiceError } from '../lib/errors/service-error.ts';
import { unsupportedPlatform } from './unsupported-platform.ts';

/** Longest event name in bytes of UTF-8. */
const MAX_EVENT_NAME = 256;
/**
 * Largest total of all events of a boot, in bytes of a certificate. Every RA-TLS certificate of the instance contains
 * them, and TLS peers refuse long chains: rustls and older Go above 64 KiB, OpenSSL above 100 KiB. The other half is
 * for quote and configuration.
 */
const MAX_BYTES_IN_CERTIFICATE = 32 * 1024;
/** Half of the events a KMS accepts in evidence; boot events count there too. */
const MAX_EVENTS = 512;
/** Longest payload in bytes; a longer one never fits, as a certificate holds it twice. */
const MAX_PAYLOAD = MAX_BYTES_IN_CERTIFICATE / 2;

/** Appends to the measured event log. `generation` tells caches when it grew. */
export interface MeasuredLog {
  /**
   * Measures an event of an application (notes/guest-agent.md section 6.10). Events cannot be undone, so one that would
   * make the instance's certificates too long is refused before it is measured.
   * @throws ServiceError INVALID_ARGUMENT (empty, long or reserved name, long payload), RESOURCE_EXHAUSTED (no room
   *   left), UNSUPPORTED_PLATFORM
   */
  emit(event: string, payload: Uint8Array): Promise<void>;
  /** Measures an event of the boot flow; does nothing on platforms without a measured log. */
  emitBoot(event: string, payload: Uint8Array): Promise<void>;
  /** Grows with every event. Evidence made at another value is out of date. */
  generation(): number;
}

export function createMeasuredLog(evidence: EvidenceSource): MeasuredLog {
  let generation = 0;
  const append = async (event: string, payload: Uint8Array, admit?: AdmitEvent): Promise<void> => {
    try {
      await evidence.emitEvent?.(event, payload, admit);
    } catch (error) {
      // A ServiceError is thrown before measuring; after any other error the register may have been extended.
      if (!(error instanceof ServiceError)) generation += 1;
      throw error;
    }
    generation += 1;
  };
  return {
    async emit(event, payload) {
      const length = Buffer.byteLength(event);
      if (length === 0 || length > MAX_EVENT_NAME) throw invalidArgument(`event must be 1 to ${MAX_EVENT_NAME} bytes`);
      if (payload.length > MAX_PAYLOAD)
        throw invalidArgument(`payload is ${payload.length} bytes, at most ${MAX_PAYLOAD}`);
      if (isBootEvent(event)) throw invalidArgument(`event ${event} is reserved for the boot flow`);
      if (evidence.emitEvent === null)
        throw unsupportedPlatform(evidence.variant, 'A measured event log', 'the report data of Attest');
      await append(event, payload, checkRoom);
    },
    emitBoot: (event, payload) => append(event, payload),
    generation: () => generation,
  };
}

/** @throws ServiceError RESOURCE_EXHAUSTED */
function checkRoom(events: readonly RuntimeEvent[]): void {
  if (events.length > MAX_EVENTS)
    throw new ServiceError(
      'RESOURCE_EXHAUSTED',
      `event: this boot has measured ${events.length - 1} events, at most ${MAX_EVENTS}`,
    );
  const bytes = bytesInCertificate(events);
  if (bytes <= MAX_BYTES_IN_CERTIFICATE) return;
  throw new ServiceError(
    'RESOURCE_EXHAUSTED',
    `payload: with this event those of this boot would take ${bytes} bytes of each certificate, at most ${MAX_BYTES_IN_CERTIFICATE}`,
  );
}
