import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { parseTpmLog } from '../../../src/attestation/event-log/tpm-log.ts';
import { measuredUki } from '../../../src/attestation/appraisal/gcp-image.ts';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { gcpFirmwareLog } from '../../../src/simulator/gcp/gcp-firmware.ts';
import { firmwareLog, record, u32 } from '../../support/attestation/firmware-logs.ts';

const malformed = expect.objectContaining({ name: 'VerificationError', code: 'EVENT_LOG_MALFORMED' });
const SHA1 = 0x0004;
const SHA256 = 0x000b;

const digest = (byte: number, size = 32): Uint8Array => new Uint8Array(size).fill(byte);

const UKI = digest(7);
const log = firmwareLog(
  ...gcpFirmwareLog(UKI).map((event) =>
    record(event.pcrIndex, 8, [
      [SHA1, digest(9, 20)],
      [SHA256, event.digest],
    ]),
  ),
);

describe('firmware log of a TPM', () => {
  const events = parseTpmLog(log);
  const ofPcr = (index: number) => events.filter(({ pcrIndex }) => pcrIndex === index);

  it('the third event of PCR 2 is the kernel image', () => {
    expect(measuredUki(events)).toEqual(UKI);
    expect(() => measuredUki(events.filter((event) => event.pcrIndex !== 2))).toThrow('no event of a kernel image');
    expect(() => measuredUki(ofPcr(2).slice(0, 2))).toThrow('no event of a kernel image');
  });

  it('keeps the SHA-256 digest of what extends a PCR, in order', () => {
    const list = firmwareLog(
      record(0, 8, [
        [SHA1, digest(9, 20)],
        [SHA256, digest(1)],
      ]),
      record(0, 3, [[SHA256, digest(2)]]),
      record(4, 8, [[SHA1, digest(9, 20)]]),
      record(7, 8, []),
      record(23, 8, [[SHA256, digest(3)]], Buffer.from('payload')),
    );
    expect(parseTpmLog(list)).toEqual([
      { pcrIndex: 0, digest: digest(1) },
      { pcrIndex: 23, digest: digest(3) },
    ]);
  });

  it('ends with the file or with its mark, whatever follows that', () => {
    const one = record(0, 8, [[SHA256, digest(1)]]);
    expect(parseTpmLog(firmwareLog(one))).toHaveLength(1);
    expect(parseTpmLog(firmwareLog())).toEqual([]);
    expect(parseTpmLog(Buffer.concat([firmwareLog(one), u32(0xffff_ffff), one]))).toHaveLength(1);
  });

  it('takes nothing along from the buffer it was read from', () => {
    const buffer = Buffer.from(firmwareLog(record(0, 8, [[SHA256, digest(1)]])));
    const [event] = parseTpmLog(buffer);
    buffer.fill(0);
    expect(event?.digest).toEqual(digest(1));
  });

  it.each<[string, Uint8Array]>([
    ['nothing', new Uint8Array()],
    ['a first record of another type', record(0, 8, [[SHA256, digest(1)]])],
    [
      'another first event',
      Buffer.concat([u32(0), u32(3), new Uint8Array(20), u32(16), Buffer.from('Spec ID Event02\0')]),
    ],
    ['a short first event', Buffer.concat([u32(0), u32(3), new Uint8Array(20), u32(4), Buffer.from('Spec')])],
    ['an unknown algorithm', firmwareLog(record(0, 8, [[0x0012, digest(1)]]))],
    ['a record cut short', firmwareLog(record(0, 8, [[SHA256, digest(1)]])).subarray(0, -1)],
    ['three bytes where a record begins', Buffer.concat([firmwareLog(), Uint8Array.of(1, 2, 3)])],
    ['65537 digests', firmwareLog(Buffer.concat([u32(0), u32(8), u32(65_537)]))],
    ['65537 bytes of event', firmwareLog(Buffer.concat([u32(0), u32(8), u32(0), u32(65_537), new Uint8Array(65_537)]))],
    ['more than 4 MiB', Buffer.concat([firmwareLog(), new Uint8Array(4 * 1024 * 1024)])],
    ['more than 16384 events, kept or not', firmwareLog(...Array.from({ length: 16_385 }, () => record(0, 3, [])))],
  ])('refuses %s', (_, bytes) => {
    expect(() => parseTpmLog(bytes)).toThrow(malformed);
  });

  it('survives any change of a byte and any truncation', async () => {
    const survives = (bytes: Uint8Array): void => {
      try {
        parseTpmLog(bytes);
      } catch (error) {
        expect(error).toBeInstanceOf(VerificationError);
      }
    };
    await fc.assert(
      fc.property(fc.nat(log.length - 1), fc.nat(255), fc.nat(log.length), (at, byte, end) => {
        const changed = log.slice();
        changed[at] = byte;
        survives(changed);
        survives(changed.subarray(0, end));
      }),
    );
  });
});
