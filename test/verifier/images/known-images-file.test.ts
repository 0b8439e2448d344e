import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { WatchedJsonFile } from '../../../src/lib/config/watched-json-file.js';
import { SILENT } from '../../../src/lib/log/log.js';
import { IMAGES_FORMAT, KnownImagesFile, NO_KNOWN_IMAGES } from '../../../src/verifier/images/known-images-file.js';

function imagesOf(json: unknown): KnownImagesFile {
  const path = join(mkdtempSync(join(tmpdir(), 'images-')), 'images.json');
  writeFileSync(path, JSON.stringify(json));
  return new KnownImagesFile(new WatchedJsonFile({ path, graceMs: 600_000, log: SILENT, now: () => 5 }, IMAGES_FORMAT));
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

it('cannot be used while registers for GCP belong to no image, but can with any other misnamed member', () => {
  const registers = { pcr2: '11'.repeat(32), rtmr1: '22'.repeat(48), rtmr2: '33'.repeat(48) };
  expect(IMAGES_FORMAT.understand({ known_measurements: { ['44'.repeat(32)]: [registers] } })).toEqual({
    parts: { images: null },
    problems: [expect.stringContaining('Save only the content of this member')],
  });
  const withComment = { comment: 'see "pcr2": below', ['44'.repeat(32)]: [registers] };
  expect(IMAGES_FORMAT.understand(withComment).parts.images?.get('44'.repeat(32))).toEqual([registers]);
});
