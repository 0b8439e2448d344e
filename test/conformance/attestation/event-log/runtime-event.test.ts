import { describe, expect, it } from 'vitest';
import { replayRtmr } from '../../../../src/attestation/event-log/replay.ts';
import { parseEventLog } from '../../../../src/attestation/event-log/tdx-event-json.ts';
import { parseQuote } from '../../../../src/attestation/tdx/quote.ts';
import { captureJson } from '../../../support/conformance.ts';
import { hex, unhex } from '../../../support/vectors.ts';

describe('replay', () => {
  it.each(['guest-agent/getquote-1.json', 'guest-agent/getquote-2.json'])(
    'recorded answer %s reproduces its quoted registers',
    (file) => {
      const answer = captureJson<{ quote: string; event_log: string }>(file);
      const { report } = parseQuote(unhex(answer.quote));
      if (report.kind === 'sgx') throw new Error('not a TDX quote');
      const log = parseEventLog(answer.event_log);
      for (const imr of [0, 1, 2, 3] as const) expect(hex(replayRtmr(log, imr))).toBe(hex(report.rtmrs[imr]));
    },
  );
});
