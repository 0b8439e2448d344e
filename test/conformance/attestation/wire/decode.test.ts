import { describe, expect, it } from 'vitest';
import { parseEventLog } from '../../../../src/attestation/event-log/tdx-event-json.ts';
import { decodeAttestation, encodeAttestation } from '../../../../src/attestation/wire/decode.ts';
import { stripForCertificate, stripForQuoteAnswer } from '../../../../src/attestation/wire/strip.ts';
import { capture, captureJson } from '../../../support/conformance.ts';
import { hex, unhex } from '../../../support/vectors.ts';

describe('byte-exact both ways', () => {
  it.each(['guest-agent/attestation.bin', 'nitro/versioned-v0-app.bin', 'nitro/versioned-v0-2.bin'])(
    'recorded %s',
    (file) => {
      const bytes = capture(file);
      expect(hex(encodeAttestation(decodeAttestation(bytes)))).toBe(hex(bytes));
    },
  );
});

describe('stripped forms (notes/attestation.md section 2.6)', () => {
  it('GetQuote form keeps every event, and is what the existing agent answers but for the digests', () => {
    const { platform } = decodeAttestation(capture('guest-agent/attestation.bin'));
    if (platform.kind !== 'tdx') throw new Error('not TDX');
    const log = stripForQuoteAnswer(platform.eventLog);
    expect(log.map((event) => [event.imr, event.event])).toEqual(
      platform.eventLog.map((event) => [event.imr, event.event]),
    );
    for (const event of log) expect(event.digest).toHaveLength(48);
    expect(log.filter((event) => event.imr !== 3 && event.eventPayload.length > 0).map((event) => event.event)).toEqual(
      platform.eventLog
        .filter((event) => Buffer.from(event.eventPayload).toString() === 'ACPI DATA')
        .map((event) => event.event),
    );
    const recorded = parseEventLog(captureJson<{ event_log: string }>('guest-agent/getquote-2.json').event_log);
    const answered = stripForQuoteAnswer(recorded);
    for (const event of answered) expect(event.digest).toHaveLength(48);
    expect(answered.map((event) => (event.imr === 3 ? { ...event, digest: new Uint8Array() } : event))).toEqual(
      recorded,
    );
  });

  it('the recorded stripped attestation is the certificate form of the GetQuote answer of its boot', () => {
    const attestation = decodeAttestation(
      unhex(captureJson<{ attestation: string }>('guest-agent/attestation-2.json').attestation),
    );
    const recorded = parseEventLog(captureJson<{ event_log: string }>('guest-agent/getquote-2.json').event_log);
    if (attestation.platform.kind !== 'tdx') throw new Error('not TDX');
    expect(stripForCertificate({ ...attestation, platform: { ...attestation.platform, eventLog: recorded } })).toEqual(
      attestation,
    );
  });
});
