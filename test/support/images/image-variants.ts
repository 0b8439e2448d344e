import { type ImageFiles, published, SMALL_IMAGE } from './small-image.ts';

export const METADATA = JSON.parse(Buffer.from(SMALL_IMAGE['metadata.json'] ?? []).toString()) as {
  readonly cmdline: string;
};

/** RTMR1 for the kernel file of the small image as it is, computed by another implementation. */
export const UNPATCHED_RTMR1 =
  '5f6a5f811f2bba9621b33ebf003b43fae783c6237fe03ef72040c0a904f3f0d4e9e51d2caeb96b72f79256953bc02ccb';

/** The small image, published with other fields in its `metadata.json` and with other files. */
export function imageWith(metadata: object, files: ImageFiles = {}): ImageFiles {
  return published({
    ...SMALL_IMAGE,
    'metadata.json': Buffer.from(JSON.stringify({ ...METADATA, ...metadata })),
    ...files,
  });
}
