import { describe, expect, it } from 'vitest';
import { parseCcel } from '../../../../src/attestation/event-log/ccel.ts';
import { replayRtmr } from '../../../../src/attestation/event-log/replay.ts';
import { formatEventLog, parseEventLog } from '../../../../src/attestation/event-log/tdx-event-json.ts';
import { capture, captureJson } from '../../../support/conformance.ts';
import { hex } from '../../../support/vectors.ts';

describe('ACPI CCEL', () => {
  const table = capture('eventlog/ccel.bin');

  it('replays to the recorded boot registers', () => {
    const events = parseCcel(table);
    expect(events).toHaveLength(18);
    expect(hex(replayRtmr(events, 0))).toBe(
      '274c2344116db7c663470693b5ba62b8621eac28cb41d2f816ddf188f9f423f900a1c44d32386fd3c993dc814e62af9d',
    );
    expect(hex(replayRtmr(events, 1))).toBe(
      'bdcf4ee0f7fdfe7c73fbb19ded73193aee23a6726b86d3b282ea097cf4c9ed7a0db21b5c1ccd513e410d90e310836b26',
    );
  });

  it('labels the ACPI DATA events in order', () => {
    expect(parseCcel(table).flatMap((event) => (event.event === '' ? [] : [event.event]))).toEqual([
      'acpi-loader',
      'acpi-rsdp',
      'acpi-tables',
    ]);
  });
});

describe('event log JSON', () => {
  it.each(['guest-agent/getquote-1.json', 'guest-agent/getquote-2.json'])(
    'reads and rewrites %s byte for byte',
    (file) => {
      const { event_log: log } = captureJson<{ event_log: string }>(file);
      expect(formatEventLog(parseEventLog(log))).toBe(log);
    },
  );
});
