import { describe, expect, it } from 'vitest';
import { parseTpmLog } from '../../../../src/attestation/event-log/tpm-log.ts';
import { measuredUki } from '../../../../src/attestation/appraisal/gcp-image.ts';
import { replayPcr } from '../../../../src/attestation/tpm/pcrs.ts';
import { decodeAttestation } from '../../../../src/attestation/wire/decode.ts';
import { capture } from '../../../support/conformance.ts';
import { hex, vector } from '../../../support/vectors.ts';

const log = capture('eventlog/gcp-tpm.bin');

describe('firmware log of a TPM', () => {
  const events = parseTpmLog(log);
  const ofPcr = (index: number) => events.filter(({ pcrIndex }) => pcrIndex === index);

  it("of a GCP machine: 43 events that extend, replayed to PCR 0 of Google's firmware and the recorded PCR 2", () => {
    expect(events).toHaveLength(43);
    expect(hex(replayPcr(ofPcr(0)))).toBe('0cca9ec161b09288802e5a112255d21340ed5b797f5fe29cecccfd8f67b9f802');
    expect(hex(replayPcr(ofPcr(2)))).toBe('1f74355f18d9aab3a26faa060d2058726554207d040c63d25d501d97f5a41e0f');
  });

  it('the third event of PCR 2 is the kernel image', () => {
    expect(ofPcr(2).map((event) => hex(event.digest).slice(0, 8))).toEqual([
      'df3f6198',
      '00b8a357',
      '9ab14a46',
      'ade943a0',
    ]);
    expect(hex(measuredUki(events))).toBe('9ab14a46f858662a89adc102d2a57a13f52f75c1769d65a4c34edbbfc8855f0f');
    expect(() => measuredUki(events.filter((event) => event.pcrIndex !== 2))).toThrow('no event of a kernel image');
    expect(() => measuredUki(ofPcr(2).slice(0, 2))).toThrow('no event of a kernel image');
  });

  it('is what the recorded evidence of such a machine carries', () => {
    const { platform } = decodeAttestation(vector('evidence/gcp-tdx.bin'));
    if (platform.kind !== 'gcp-tdx') throw new Error('not GCP');
    const { eventLog } = platform.tpmQuote;
    expect(eventLog.length).toBeGreaterThan(0);
    for (const event of eventLog) expect(events).toContainEqual(event);
  });
});
