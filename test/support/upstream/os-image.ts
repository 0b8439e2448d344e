// The small image, with the metadata and the measurement documents of the tested release.
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { cborBytes, cborText, cborUint } from '../../../src/lib/encoding/cbor-write.ts';
import { TESTED_UPSTREAM_TAG } from '../../../src/lib/tested-upstream.ts';
import { record } from '../../../src/simulator/os-image.ts';
import { imageWith, METADATA } from '../images/image-variants.ts';
import { hashOf, SMALL_IMAGE } from '../images/small-image.ts';

/** The last field of the small image's document. */
const TD_HOB_BYTES = 12;

/** Upstream reads only version 4, and the small image has version 3. */
function tdxDocument(older: Uint8Array): Uint8Array {
  const { kernel, initrd, mrtd } = parseTdxImage(older);
  return record({
    version: cborUint(4),
    image: record({
      cmdline: cborText(METADATA.cmdline),
      kernel_authenticode: cborBytes(kernel),
      initrd_sha384: cborBytes(initrd),
    }),
    tdvf: record({
      ovmf: cborText('pre202505'),
      mrtd: record({ single_pass: cborBytes(mrtd.singlePass), two_pass: cborBytes(mrtd.twoPass) }),
      td_hob: cborBytes(older.subarray(-TD_HOB_BYTES)),
    }),
  });
}

export const OS_IMAGE = imageWith(
  { version: TESTED_UPSTREAM_TAG.slice(1), sealed_env: true, app_epoch_pin: true },
  { 'measurement.tdx.cbor': tdxDocument(SMALL_IMAGE['measurement.tdx.cbor'] ?? new Uint8Array()) },
);
export const OS_IMAGE_HASH = hashOf(OS_IMAGE);
