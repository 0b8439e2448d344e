import { EvidenceSourceError, NoBootLog } from '../lib/errors/evidence-source-error.ts';
import { parseCcel } from '../attestation/event-log/ccel.ts';
import { replayRuntimeEvents } from '../attestation/event-log/replay.ts';
import { RUNTIME_IMR, asTdxEvent } from '../attestation/event-log/runtime-event.ts';
import type { RuntimeEvent, TdxEvent } from '../attestation/evidence/attestation.ts';
import { readOrFail } from './device-failure.ts';
import { readDeviceFile } from './device-file.ts';
import type { RuntimeEventLog } from './runtime-events.ts';
import type { TdxQuote } from './tdx-quote.ts';

/** The table area is 64 KiB on real machines. */
const MAX_CCEL_BYTES = 4 * 1024 * 1024;

/** A quote, and the run-time events that should replay to its RTMR3. */
export interface Measured {
  readonly quote: TdxQuote;
  readonly events: readonly RuntimeEvent[];
}

/** True when replaying the events gives the quote's RTMR3. */
export function rtmr3Agrees({ quote, events }: Measured): boolean {
  return Buffer.from(replayRuntimeEvents(events, 'sha384')).equals(quote.report.rtmrs[RUNTIME_IMR]);
}

/**
 * Reads registers and event log in a matching state. An event emitted between the two reads is in only one of them, so
 * after a mismatch both are read again under the event lock. A mismatch that remains comes from somebody who extends
 * the register without logging, and lasts until the next boot. The evidence is made all the same, and the verifier
 * judges it (spec/api.md section 1.7).
 */
export function createSteadyLook<T>(
  log: Pick<RuntimeEventLog, 'locked'>,
  agrees: (found: T) => boolean,
): (look: () => Promise<T>) => Promise<T> {
  let foreign = false;
  return async (look) => {
    const found = await look();
    if (foreign || agrees(found)) return found;
    try {
      const again = await log.locked(look);
      foreign = !agrees(again);
      return again;
    } catch (error) {
      if (error instanceof EvidenceSourceError) return found;
      throw error;
    }
  };
}

/** The events of the CCEL table at `path`. @throws EvidenceSourceError */
export async function readBootEvents(path: string): Promise<TdxEvent[]> {
  const table = await readDeviceFile(path, MAX_CCEL_BYTES);
  if (table === null) throw new NoBootLog('DEVICE_ABSENT', `no boot event log at ${path}`);
  return readOrFail(`${path} cannot be read as a boot event log`, () => parseCcel(table));
}

/** The full log: boot events, then run-time events with the preimages of V2 (notes/attestation.md section 2.2). */
export function fullEventLog(bootEvents: readonly TdxEvent[], events: readonly RuntimeEvent[]): TdxEvent[] {
  return [...bootEvents, ...events.map((event) => asTdxEvent(event, { withPreimage: true }))];
}
