import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { WatchedJsonFile } from '../../../src/lib/config/watched-json-file.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { IMAGES_FORMAT, KnownImagesFile, NO_KNOWN_IMAGES } from '../../../src/verifier/images/known-images-file.ts';

function imagesOf(json: unknown): KnownImagesFile {
  const path = join(mkdtempSync(join(tmpdir(), 'images-')), 'images.json');
  writeFileSync(path, typeof json === 'string' ? json : JSON.stringify(json));
  return new KnownImagesFile(new WatchedJsonFile({ path, log: SILENT, now: () => 5 }, IMAGES_FORMAT));
}

describe('the list of known images', () => {
  const launch = { mrtd: '01'.repeat(48), rtmr0: '02'.repeat(48), rtmr1: '03'.repeat(48), rtmr2: '04'.repeat(48) };

  it('has what is registered for an image, and nothing for any other', () => {
    const images = imagesOf({ [`0x${'AB'.repeat(32)}`]: [{ ...launch, mrtd: `0x${launch.mrtd.toUpperCase()}` }] });
    expect(images.launchMeasurements('ab'.repeat(32))).toEqual([launch]);
    expect(images.launchMeasurements('cd'.repeat(32))).toEqual([]);
    expect(NO_KNOWN_IMAGES.launchMeasurements('ab'.repeat(32))).toEqual([]);
  });

  it('refuses an image with a malformed entry, and no other', () => {
    const images = imagesOf({ ['ab'.repeat(32)]: [launch], ['cd'.repeat(32)]: [{ ...launch, mrtd: '00' }], ab: [] });
    expect(images.launchMeasurements('ab'.repeat(32))).toEqual([launch]);
    expect(() => images.launchMeasurements('cd'.repeat(32))).toThrowError(
      expect.objectContaining({ code: 'BACKEND_ANSWER_INVALID' }),
    );
  });

  it('registers nothing when it is no list', () => {
    const images = imagesOf([]);
    expect(() => images.launchMeasurements('ab'.repeat(32))).toThrowError(
      expect.objectContaining({ code: 'BACKEND_ANSWER_INVALID' }),
    );
  });
});

describe('on GCP', () => {
  const [IMAGE, OTHER] = ['aa'.repeat(32), 'bb'.repeat(32)];
  const [pcr2, rtmr1, rtmr2] = ['11'.repeat(32), '22'.repeat(48), '33'.repeat(48)];
  const gcp = { pcr2, rtmr1, rtmr2 };
  const tdx = { mrtd: rtmr1, rtmr0: rtmr1, rtmr1, rtmr2 };
  const whole = JSON.stringify({ [IMAGE]: [gcp] });

  it.each<[string, unknown]>([
    ['a hash that has lost a digit', { [IMAGE.slice(1)]: [gcp] }],
    ['a hash with a space', { [`${IMAGE} `]: [gcp] }],
    ['the whole output of `image measure`', { os_image_hash: IMAGE, known_measurements: { [IMAGE]: [gcp] } }],
    ['a list as text', { known_measurements: whole }],
    ['an entry without an image', gcp],
    ["an entry in another image's list", { [OTHER]: [tdx, { [IMAGE]: [gcp] }] }],
    ['an image below another', { [OTHER]: { [IMAGE]: [gcp] } }],
    ['a short hash and capitals', { [IMAGE.slice(1)]: [{ PCR2: pcr2, RTMR1: rtmr1, RTMR2: rtmr2 }] }],
    ['a short hash and no pcr2', { [IMAGE.slice(1)]: [tdx, { rtmr1, rtmr2 }] }],
    ['registers without names', { images: [pcr2, rtmr1, rtmr2] }],
    ['a repeated member', `{"images": ${whole}, "images": {}}`],
  ])('no unlisted image passes while the file has %s', (_, json) => {
    const images = imagesOf(json);
    expect(() => images.launchMeasurements(IMAGE, true)).toThrow('no unlisted image passes on GCP');
    expect(images.launchMeasurements(IMAGE)).toEqual([]);
  });

  it('a listed image passes beside such a mistake', () => {
    expect(imagesOf({ [IMAGE]: [gcp], other: [gcp] }).launchMeasurements(IMAGE, true)).toEqual([gcp]);
  });

  it.each<[string, unknown]>([
    ['a comment', { comment: `pcr2 of ${OTHER} is not listed` }],
    ['two comments', '{"//": "one", "//": "two"}'],
    ['a wrong entry for TDX', { [OTHER]: [{ ...tdx, mrtd: '00' }] }],
    ['an entry for TDX without rtmr0', { [OTHER]: [{ mrtd: rtmr1, rtmr1, rtmr2 }] }],
    ['an entry for TDX without an image', tdx],
    ['an entry for SEV-SNP under a short hash', { ab: [{ measurement: rtmr1 }] }],
  ])('%s changes nothing', (_, json) => {
    expect(imagesOf(json).launchMeasurements(IMAGE, true)).toEqual([]);
  });
});
