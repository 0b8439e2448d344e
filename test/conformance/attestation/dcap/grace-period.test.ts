import { expect, it } from 'vitest';
import { recordedSources } from '../../../../src/attestation/index.ts';
import { capture, captureJson } from '../../../support/conformance.ts';
import { inspectEvidence } from '../../../../src/attestation/verdict/inspect.ts';

// Intel's standard collateral had recovery 19 on 2026-06-29 and recovery 20 on 2026-08-13, which this machine lacks.
it.each([
  ['2026-08-13T12:00Z', 0, 'TCB_STATUS_NOT_ACCEPTED', 'answers/collateral.json'],
  ['2026-08-13T12:00Z', 1, undefined, 'answers/collateral.json'],
  ['2026-10-09T00:00Z', 56, 'TCB_STATUS_NOT_ACCEPTED', 'tdx/v5-td15ex.collateral.json'],
  ['2026-10-09T00:00Z', 57, undefined, 'tdx/v5-td15ex.collateral.json'],
])('a real machine at %s with %i days of grace: refusal %s', async (at, days, code, collateral) => {
  const { refusal, claims } = await inspectEvidence(capture('tdx/v4-uptodate.quote'), {
    at: new Date(at),
    sources: recordedSources(JSON.stringify(captureJson<object>(`field/${collateral}`))),
    tcb: { tcbGraceSeconds: days * 86_400, acceptedAdvisoryIds: 'any' },
  });
  expect([claims['tcbStatus'], refusal?.code]).toEqual(['OutOfDate', code]);
});
