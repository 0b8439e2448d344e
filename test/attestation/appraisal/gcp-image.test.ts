import { expect, it } from 'vitest';
import { checkGcpImage } from '../../../src/attestation/appraisal/gcp-image.ts';
import { GCP_FIRMWARE_PCR0, knownImages, type Launch } from '../../../src/attestation/appraisal/known-images.ts';
import { replayPcr } from '../../../src/attestation/tpm/pcrs.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex, readHex } from '../../../src/lib/encoding/hex.ts';
import { plainBoot, SEPARATOR } from '../../support/attestation/with-vtpm.ts';
import { refusedWith } from '../../support/refused-with.ts';

const UKI = sha256('a kernel image');
const register = (digit: number): string => String(digit).repeat(96);
const eventsOf = (digests: Uint8Array[]) => digests.map((digest) => ({ pcrIndex: 2, digest }));
const BOOT = { pcr2: hex(replayPcr(eventsOf(plainBoot(UKI)))), rtmr1: register(1), rtmr2: register(2) };
const MRTD = register(3);

function check(listed: Launch[], digests = plainBoot(UKI), pcr0 = GCP_FIRMWARE_PCR0) {
  const eventLog = eventsOf(digests);
  const pcrs = new Map([
    [0, readHex(pcr0)],
    [2, replayPcr(eventLog)],
  ]);
  const zeros = new Uint8Array(48);
  const report = { mrTd: readHex(MRTD), rtmrs: [zeros, readHex(BOOT.rtmr1), readHex(BOOT.rtmr2), zeros] as const };
  const image = { hash: hex(UKI), vmConfig: '' };
  return checkGcpImage({ report, tpm: { pcrs, eventLog } }, image, knownImages({ [image.hash]: listed }));
}

it('an mrtd holds for the entry of the same disk that differs only in RTMR1', async () => {
  const twin = { ...BOOT, rtmr1: register(4), mrtd: register(5) };
  await expect(check([twin, BOOT])).rejects.toThrow(refusedWith('IMAGE_HASH_MISMATCH', 'they differ in mrtd'));
  const unpinned = { ...BOOT, rtmr1: register(7) };
  await expect(check([unpinned, twin, BOOT])).rejects.toThrow(
    refusedWith('IMAGE_HASH_MISMATCH', 'they differ in mrtd'),
  );
  expect(await check([twin, { ...twin, mrtd: MRTD }, BOOT])).toBe('gcp-tee');
  expect(await check([twin, { ...BOOT, mrtd: MRTD }])).toBe('gcp-tee');
  for (const other of [{ pcr2: '6'.repeat(64) }, { rtmr2: register(6) }, { rtmr1: BOOT.rtmr1 }])
    expect(await check([{ ...twin, ...other }, BOOT])).toBe('gcp-vtpm-and-rtmrs');
  expect(await check([{ ...BOOT, rtmr1: twin.rtmr1 }, BOOT])).toBe('gcp-vtpm-and-rtmrs');
});

it('names PCR 4 where PCR 2 has only the separator, whether or not PCR 0 has changed too', async () => {
  const otherPcr0 = '7'.repeat(64);
  await expect(check([], [SEPARATOR])).rejects.toThrow(refusedWith('IMAGE_NOT_VERIFIABLE', 'into PCR 4'));
  await expect(check([], [SEPARATOR], otherPcr0)).rejects.toThrow(refusedWith('IMAGE_HASH_MISMATCH', 'into PCR 4'));
  await expect(check([], [SEPARATOR, UKI])).rejects.toThrow(/no event of a kernel image$/);
  await expect(check([], plainBoot(UKI), otherPcr0)).rejects.toThrow(/not known: 7+$/);
});

it('refuses unknown firmware also where the quote lacks PCR 2', async () => {
  const zeros = new Uint8Array(48);
  const report = { mrTd: zeros, rtmrs: [zeros, zeros, zeros, zeros] as const };
  const tpm = { pcrs: new Map([[0, readHex('7'.repeat(64))]]), eventLog: [] };
  const checked = checkGcpImage({ report, tpm }, { hash: hex(UKI), vmConfig: '' }, knownImages({}));
  await expect(checked).rejects.toThrow(refusedWith('IMAGE_HASH_MISMATCH', 'firmware that is not known'));
});
