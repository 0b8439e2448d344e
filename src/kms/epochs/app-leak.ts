// The leak of one application's keys, as a replica records it and tells its peers (spec/key-release.md section 7).
import { createHmac, hkdfSync, timingSafeEqual } from 'node:crypto';
import { uint32 } from '../../lib/encoding/bytes.js';
import { hex } from '../../lib/encoding/hex.js';
import { FormatError } from '../../lib/errors/format-error.js';
import type { RootEpoch } from '../root-keys.js';

export interface AppLeak {
  /** The last app epoch that the thief may have. */
  readonly appEpoch: number;
  /** The versions that the thief can pose as; see `versionName`. */
  readonly versions: readonly string[];
}

/** A version from before the mark of a leak, with the first and the highest app epoch that it got. */
export interface EarlierVersion {
  readonly name: string;
  readonly firstEpoch: number;
  readonly lastEpoch: number;
}

/** Stands in for the last leaked epoch of an application without a mark. */
export const NO_LEAK = -1;
const MAX_VERSIONS = 1000;
const VERSION_BYTES = 8;
const MAC_BYTES = 32;

/** A collision can only bar a version too many. */
export function versionName(composeHash: string): string {
  return composeHash.slice(0, 2 * VERSION_BYTES);
}

/** Reads names that were sent one after another. */
export function versionNames(bytes: Uint8Array): readonly string[] {
  return hex(bytes.subarray(0, MAX_VERSIONS * VERSION_BYTES)).match(new RegExp(`.{${2 * VERSION_BYTES}}`, 'g')) ?? [];
}

export function joinedLeaks(first: AppLeak, ...more: readonly (AppLeak | undefined)[]): AppLeak {
  const all = [first, ...more].filter((leak) => leak !== undefined);
  return {
    appEpoch: Math.max(...all.map(({ appEpoch }) => appEpoch)),
    versions: [...new Set(all.flatMap(({ versions }) => versions))].slice(0, MAX_VERSIONS),
  };
}

/** @param signature of the response that carries the notice, which names the application and the time */
export function writeLeakNotice({ appEpoch, versions }: AppLeak, root: RootEpoch, signature: Uint8Array): Uint8Array {
  const body = Buffer.concat([uint32(appEpoch), Buffer.from(versions.join(''), 'hex')]);
  return Buffer.concat([macOf(body, root, signature), body]);
}

/** @throws FormatError unless a holder of `root` has written it for this response */
export function readLeakNotice(notice: Uint8Array, root: RootEpoch, signature: Uint8Array): AppLeak {
  const body = Buffer.from(notice.subarray(MAC_BYTES));
  if (body.length < 4 || !timingSafeEqual(notice.subarray(0, MAC_BYTES), macOf(body, root, signature)))
    throw new FormatError('is no notice of a replica');
  return { appEpoch: body.readUInt32BE(), versions: versionNames(body.subarray(4)) };
}

/** For a caller that has no root to check the notice with, and has authenticated the replica instead. */
export function leakedEpochIn(notice: Uint8Array): number {
  return notice.length < MAC_BYTES + 4 ? NO_LEAK : Buffer.from(notice).readUInt32BE(MAC_BYTES);
}

function macOf(body: Uint8Array, { k256 }: RootEpoch, signature: Uint8Array): Uint8Array {
  const key = Buffer.from(hkdfSync('sha256', k256.scalar, 'dstack-leak-notice-v1', '', MAC_BYTES));
  return createHmac('sha256', key).update(signature).update(body).digest();
}
