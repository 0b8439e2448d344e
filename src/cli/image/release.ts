// Places an OS image among upstream's releases. Each release may change what a boot measures, so nothing that holds for
// the tested one is assumed of a later one.
import { shortQuote } from '../../lib/encoding/printable.ts';
import { TESTED_UPSTREAM_TAG } from '../../lib/tested-upstream.ts';
import type { ImageRelease } from '../../verifier/images/image-folder.ts';

export interface Release extends ImageRelease {
  /** As `release` gives it; null if the image names no version. */
  readonly number: number | null;
  /** True if it is newer than the tested release. */
  readonly isUntested: boolean;
}

/** Releases compare as these numbers. Some have a fourth part, as 0.5.4.1. */
export const release = (...parts: readonly number[]): number =>
  [0, 1, 2, 3].reduce((sum, at) => sum * 1000 + Math.min(parts[at] ?? 0, 999), 0);

export function releaseOf(image: ImageRelease): Release {
  const number = numberOf(image.version);
  return { ...image, number, isUntested: number !== null && number > (numberOf(TESTED_UPSTREAM_TAG) ?? 0) };
}

/** That release brought the event `app-epoch`, Secure TSC and the key provider `tdx-seal`. Both are false if unknown. */
export const isSince067 = ({ number }: Release): boolean => number !== null && number >= release(0, 6, 7);
export const isBefore067 = (image: Release): boolean => image.number !== null && !isSince067(image);

export const untestedText = ({ version }: Release): string =>
  `the image is of upstream dstack ${shortQuote(version)}, which is newer than the tested ${TESTED_UPSTREAM_TAG}`;

function numberOf(version: string): number | null {
  const parts = /^v?(\d+(?:\.\d+){1,3})/.exec(version)?.[1];
  return parts === undefined ? null : release(...parts.split('.').map(Number));
}
