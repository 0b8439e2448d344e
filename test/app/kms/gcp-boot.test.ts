// The machines here have genuine quotes, and the policy allows all that they claim. Only the image check can stop them.
import { mkdirSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { replayPcr } from '../../../src/attestation/tpm/pcrs.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex, readHex } from '../../../src/lib/encoding/hex.ts';
import { developmentPcrs } from '../../../src/simulator/nitro/nitro-platform.ts';
import { AWS_CONFIG, GCP_CONFIG, machineNamed } from '../../support/any-platform.ts';
import { plainBoot, SEPARATOR, withVtpm } from '../../support/attestation/with-vtpm.ts';
import { enclaveOf, IMAGE, launchMeasurements, machineOf, testApp } from '../../support/development-kms.ts';
import { app, naming, otherImage } from '../../support/kms/callers.ts';
import { everyMethod, kmsForEveryPlatform, RELEASED } from '../../support/kms/every-release.ts';

const UKI = sha256('a kernel image');
const EXTRA = sha256('other code');
const released = everyMethod(RELEASED);
const refused = (reason: string) => everyMethod(expect.stringContaining(reason));
const booting = (pcr2: Uint8Array[]) => withVtpm(machineOf(app, { imageHash: UKI }), pcr2);
const honest = booting(plainBoot(UKI));

/** Another OS, beside a vTPM whose third event is the hash of the image that it names. */
const posingAs = (image: Uint8Array, who = app) =>
  withVtpm(machineOf(who, { imageHash: otherImage, ...naming(Buffer.from(image)) }), plainBoot(image));

const { mrtd, rtmr1, rtmr2 } = launchMeasurements(UKI);
const REGISTERS = { pcr2: hex(replayPcr(plainBoot(UKI).map((digest) => ({ pcrIndex: 2, digest })))), rtmr1, rtmr2 };

it('PCR 2 starts with the separator, and has three or four events', async () => {
  const kms = await kmsForEveryPlatform();
  for (const [events, outcomes] of [
    [plainBoot(UKI), released],
    [plainBoot(UKI).slice(0, 3), released],
    [plainBoot(UKI).toSpliced(3, 0, EXTRA), refused('PCR 2 has 5 events')],
    [[EXTRA, SEPARATOR, UKI], refused('PCR 2 does not start with the separator')],
    [[SEPARATOR, UKI], refused('no event of a kernel image')],
    [[SEPARATOR], refused('firmware that measures the kernel image into PCR 4')],
  ] as const) {
    const machine = booting([...events]);
    await kms.allow([machine]);
    expect(await kms.outcomes(machine)).toEqual(outcomes);
  }
});

describe('listed registers', () => {
  it('are each compared', async () => {
    const kms = await kmsForEveryPlatform();
    await kms.allow([honest]);
    const all = { ...REGISTERS, mrtd };
    for (const [name, value] of Object.entries(all)) {
      const other = { ...all, [name]: '1'.repeat(value.length) };
      kms.listImages({ [hex(UKI)]: [other] });
      expect(await kms.outcomes(honest)).toEqual(refused(`they differ in ${name}`));
      kms.listImages({ [hex(UKI)]: [other, all] });
      expect(await kms.outcomes(honest)).toEqual(released);
    }
    // It has the same `mrAggregated`, so nothing else keeps the root keys from it.
    kms.listImages({ [hex(UKI)]: [REGISTERS] });
    expect(await kms.outcomes(posingAs(UKI))).toEqual(refused('they differ in rtmr1, rtmr2'));
  });

  it('are not turned off by a mistake in the file, which refuses every unlisted image on GCP', async () => {
    const kms = await kmsForEveryPlatform();
    const onTdx = machineOf(app);
    await kms.allow([honest, onTdx]);
    const ofTdx = { [hex(IMAGE)]: [launchMeasurements(IMAGE)] };
    kms.listImages({ ...ofTdx, [hex(UKI).slice(1)]: [REGISTERS] });
    expect(await kms.outcomes(posingAs(UKI))).toEqual(everyMethod(expect.not.stringMatching(`^${RELEASED}$`)));
    expect(await kms.outcomes(onTdx)).toEqual(released);
    kms.listImages({ ...ofTdx, comment: 'of the production images' });
    expect(await kms.outcomes(honest)).toEqual(released);
  });

  it('of other platforms refuse no machine whose image has a document for GCP', async () => {
    const kms = await kmsForEveryPlatform();
    const machine = machineNamed('gcp-tdx', app);
    kms.listImages({ [GCP_CONFIG.os_image_hash]: [launchMeasurements(IMAGE)] });
    await kms.allow([machine]);
    expect(await kms.outcomes(machine)).toEqual(released);
  });
});

describe("another platform's image does not pass as a kernel's digest", () => {
  const known = refused('is known as an image of another platform');

  it('if its registers are listed, or its files are in the cache', async () => {
    const kms = await kmsForEveryPlatform();
    const cached = sha256('checksums');
    mkdirSync(`${kms.cache}/images/${hex(cached)}`, { recursive: true });
    writeFileSync(`${kms.cache}/images/${hex(cached)}/sha256sum.txt`, 'checksums');
    await kms.allow([posingAs(IMAGE), posingAs(cached)]);
    expect(await kms.outcomes(posingAs(IMAGE))).toEqual(known);
    expect(await kms.outcomes(posingAs(cached))).toEqual(known);
  });

  it('if the KMS has accepted it there, but not for a mere claim', async () => {
    const kms = await kmsForEveryPlatform();
    const elsewhere = machineNamed('nitro-tpm', app);
    const impostor = posingAs(readHex(AWS_CONFIG.os_image_hash));
    const claimant = machineOf(app, naming(Buffer.from(UKI)));
    await kms.allow([elsewhere, impostor, claimant, honest]);
    expect(await kms.outcomes(elsewhere)).toEqual(released);
    expect(await kms.outcomes(impostor)).toEqual(known);
    expect(await kms.outcomes(claimant)).toEqual(refused('os image hash'));
    expect(await kms.outcomes(honest)).toEqual(released);
  });

  it("if it is an enclave's, under whichever compose hash", async () => {
    const kms = await kmsForEveryPlatform();
    const image = Buffer.from(sha256(...developmentPcrs(IMAGE)));
    const asEnclave = posingAs(image, { ...app, composeHash: image });
    const asOther = posingAs(image, testApp('another application'));
    await kms.allow([enclaveOf(app), asEnclave, asOther]);
    const byPolicy = refused('it is the image of a Nitro Enclave');
    expect(await kms.outcomes(asEnclave)).toEqual({ ...byPolicy, 'KMS.GetKmsKey': known['KMS.GetKmsKey'] });
    expect((await kms.outcomes(asOther))['KMS.GetAppKey']).toEqual(byPolicy['KMS.GetAppKey']);
  });
});
