import { readdirSync, readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { checkGcpImage } from '../../../src/attestation/appraisal/gcp-image.ts';
import { GCP_FIRMWARE_PCR0, knownImages, type Launch } from '../../../src/attestation/appraisal/known-images.ts';
import { tdReportOf } from '../../../src/attestation/tdx/quote.ts';
import { checkFirmwareLog } from '../../../src/attestation/tpm/pcrs.ts';
import { readHex } from '../../../src/lib/encoding/hex.ts';
import { captureJson, capturePath } from '../../support/conformance.ts';

type Values = Record<'mrtd' | 'pcr2' | 'rtmr1' | 'rtmr2', string> & {
  pcr2_events: string[];
  machines: { rtmr0: string }[];
};

const captures = (pattern: RegExp) => readdirSync(capturePath('gcp-boot')).filter((name) => pattern.test(name));

it.each(captures(/^dstack-.*\.json$/))(
  'the real machines of %s pass, and foreign systems beside their vTPM do not',
  async (name) => {
    const { mrtd, pcr2, rtmr1, rtmr2, pcr2_events: events, machines } = captureJson<Values>(`gcp-boot/${name}`);
    const tpm = {
      pcrs: new Map([
        [0, readHex(GCP_FIRMWARE_PCR0)],
        [2, readHex(pcr2)],
      ]),
      eventLog: events.map((digest) => ({ pcrIndex: 2, digest: readHex(digest) })),
    };
    checkFirmwareLog(tpm.eventLog, tpm.pcrs);
    // The values lack the image's document, so the image is named after its kernel here.
    const image = { hash: String(events[2]), vmConfig: '' };
    const listing = (...launches: Launch[]) => knownImages({ [image.hash]: launches });

    expect(machines.length).toBeGreaterThan(0);
    for (const { rtmr0 } of machines) {
      const report = {
        mrTd: readHex(mrtd),
        rtmrs: [readHex(rtmr0), readHex(rtmr1), readHex(rtmr2), new Uint8Array(48)] as const,
      };
      expect(await checkGcpImage({ report, tpm }, image, listing())).toBe('gcp-vtpm');
      expect(await checkGcpImage({ report, tpm }, image, listing({ pcr2, rtmr1, rtmr2 }))).toBe('gcp-vtpm-and-rtmrs');
      expect(await checkGcpImage({ report, tpm }, image, listing({ pcr2, rtmr1, rtmr2, mrtd }))).toBe('gcp-tee');
    }
    for (const quote of ['cos.quote', 'other-uki.quote']) {
      const report = tdReportOf(readFileSync(capturePath(`gcp-boot/${quote}`)));
      await expect(checkGcpImage({ report, tpm }, image, listing({ pcr2, rtmr1, rtmr2 }))).rejects.toThrow(
        'rtmr1, rtmr2',
      );
    }
  },
);
