import { describe, expect, it } from 'vitest';
import { claim } from '../../../src/attestation/event-log/boundary.ts';
import { replayRtmr } from '../../../src/attestation/event-log/replay.ts';
import type { Attestation } from '../../../src/attestation/evidence/attestation.ts';
import { parseQuote } from '../../../src/attestation/tdx/quote.ts';
import type { TdReport } from '../../../src/attestation/tdx/quote.ts';
import { createFixtureEvidence } from '../../../src/simulator/fixture-platform.ts';
import type { FixtureOptions } from '../../../src/simulator/fixture-platform.ts';
import { capture } from '../../support/conformance.ts';
import { hex } from '../../support/vectors.ts';
import { clock } from '../../support/simulator/development.ts';

const recording = capture('guest-agent/attestation.bin');
const plain: FixtureOptions = { attestation: recording, patchReportData: true, seed: null, clock };

function quoteOf({ platform }: Attestation): Uint8Array {
  if (platform.kind !== 'tdx') throw new Error(`evidence of ${platform.kind}`);
  return platform.quote;
}

function reportOf(attestation: Attestation): TdReport {
  const { report } = parseQuote(quoteOf(attestation));
  if (report.kind === 'sgx') throw new Error('an SGX quote');
  return report;
}

describe('the public simulator recording', () => {
  const fixture = createFixtureEvidence(plain);

  it('has the identity of notes/sdk-contract.md section 12.2', () => {
    const { stack, platform } = fixture.recorded;
    expect(hex(claim(stack.runtimeEvents, 'app-id'))).toBe('5bb4ff9a3837357f19dc176407a5709c62eb6c56');
    expect(hex(claim(stack.runtimeEvents, 'instance-id'))).toBe('1691ed1b47506cad7d08834668691d88246f5b1f');
    expect(hex(claim(stack.runtimeEvents, 'compose-hash'))).toBe(
      'c143116fef3940e7f776bfc0919c256232ae5338a6e948c96b711e0b2383483a',
    );
    const report = reportOf(fixture.recorded);
    expect(hex(report.mrTd)).toMatch(/^e53236d4.*5822$/);
    expect(hex(report.rtmrs[3])).toMatch(/^f28a1490.*fadf$/);
    expect(quoteOf(fixture.recorded)).toHaveLength(5010);
    if (platform.kind !== 'tdx') throw new Error('no TDX evidence');
    expect(platform.eventLog).toHaveLength(33);
    expect(stack.runtimeEvents).toHaveLength(9);
    expect(hex(replayRtmr(platform.eventLog, 3))).toBe(hex(report.rtmrs[3]));
  });
});
