import { expect, it } from 'vitest';
import { ImageFolder } from '../../../src/verifier/images/image-folder.ts';
import { imageWith } from '../../support/images/image-variants.ts';
import { temporaryFolder } from '../../support/images/small-image.ts';
import { refusedWith } from '../../support/refused-with.ts';

const LONG = 'k'.repeat(129);

it.each([
  ['ovmf_variant is not', imageWith({ ovmf_variant: 'other' })],
  ['does not list ../bzImage', imageWith({ kernel: '../bzImage' })],
  ['names a file outside of the image', imageWith({ kernel: LONG }, { [LONG]: Uint8Array.of(1) })],
])('measures no image with unusable metadata: %s', async (text, image) => {
  const folder = await ImageFolder.open(temporaryFolder(image));
  await expect(folder.tdxImage(folder.hash, 2 ** 32)).rejects.toEqual(refusedWith('IMAGE_NOT_VERIFIABLE', text));
});
