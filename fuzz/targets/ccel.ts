import { parseCcel } from '../../src/attestation/event-log/ccel.ts';
import { formatEventLog, parseEventLog } from '../../src/attestation/event-log/tdx-event-json.ts';
import { checkBounded } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

/** ACPI CCEL tables. An event log read from one must also survive conversion to JSON and back. */
export const target: Target = {
  maxLength: 1 << 16,
  refusals: new Set(['EVENT_LOG_MALFORMED']),
  dictionary: [Uint8Array.of(0xff, 0xff, 0xff, 0xff), Uint8Array.of(1, 0, 0, 0, 0x0c, 0), Uint8Array.of(10, 0, 0, 0)],
  mutators: [],
  run: (input) => {
    const events = parseCcel(input);
    checkBounded(
      events.flatMap(({ digest, eventPayload }) => [digest, eventPayload]),
      input,
    );
    const json = formatEventLog(events);
    check(formatEventLog(parseEventLog(json)) === json, 'events survive their JSON form');
  },
};
