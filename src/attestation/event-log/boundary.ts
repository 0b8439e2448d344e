import type { RuntimeEvent } from '../evidence/attestation.ts';

/** Last event of the boot-time measurement (notes/attestation.md section 2.4). */
export const BOOT_MR_DONE = 'boot-mr-done';

/** Applications emit events from here on, so later events are no statements of the platform. */
const SYSTEM_READY = 'system-ready';

const EMPTY = new Uint8Array();

/**
 * Payload of the first event called `name` before the first `system-ready`; empty when there is none. Later events do
 * not count, because an application could emit one to claim another identity.
 */
export function claim(events: readonly RuntimeEvent[], name: string): Uint8Array {
  return claims(events, name)[0] ?? EMPTY;
}

/** Payloads of all events called `name` before the first `system-ready`, in order. */
export function claims(events: readonly RuntimeEvent[], name: string): Uint8Array[] {
  const found: Uint8Array[] = [];
  for (const event of events) {
    const measured = withoutColon(event);
    if (measured.event === SYSTEM_READY) break;
    if (measured.event === name) found.push(measured.payload);
  }
  return found;
}

/** True once the boot has ended, and applications may run. */
export function isSystemReady(events: readonly RuntimeEvent[]): boolean {
  return events.some((event) => withoutColon(event).event === SYSTEM_READY);
}

/**
 * The event with the shortest name its digest allows. A V1 digest covers `name:payload` without escaping, so whoever
 * supplies the log can move the colon and hide an event under a longer name. Names of platform events contain no colon.
 */
function withoutColon(event: RuntimeEvent): Pick<RuntimeEvent, 'event' | 'payload'> {
  const at = event.version === 1 ? event.event.indexOf(':') : -1;
  if (at < 0) return event;
  return {
    event: event.event.slice(0, at),
    payload: Buffer.concat([Buffer.from(`${event.event.slice(at + 1)}:`, 'utf8'), event.payload]),
  };
}
