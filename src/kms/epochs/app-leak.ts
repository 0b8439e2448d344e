// The leak of one application's keys, as a replica records it and tells its peers (spec/key-release.md section 7).
import { createHmac, hkdfSync, timingSafeEqual } from 'node:crypto';
import { uint32 } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { FormatError } from '../../lib/errors/format-error.ts';
import type { RootEpoch } from '../keys/root-keys.ts';
import type { AppLeak } from '../keys/stored-epochs.ts';

/** A version that got keys before a leak was recorded, with the first and the highest app epoch that it got. */
export interface EarlierVersion {
  readonly name: string;
  readonly firstEpoch: number;
  readonly lastEpoch: number;
}

/** Port: searches the audit logs of this KMS. */
export interface VersionSearch {
  /** The versions of an application that got keys before its leak up to app epoch `leaked` was recorded. */
  versionsBeforeMark(appId: string, leaked: number): Promise<readonly EarlierVersion[]>;
}

/** The last leaked epoch of an application that has no leak. It is below every epoch. */
export const NO_LEAK = -1;
const MAX_VERSIONS = 1000;
const VERSION_BYTES = 8;
const MAC_BYTES = 32;

export function lastLeakedEpoch(leak: AppLeak | undefined): number {
  return leak?.appEpoch ?? NO_LEAK;
}

/**
 * Shortens a compose hash to the name by which a leak blocks that version. If two versions get the same name, both are
 * blocked, so a collision never lets a version through.
 */
export function versionName(composeHash: string): string {
  return composeHash.slice(0, 2 * VERSION_BYTES);
}

/** Splits bytes into the names of versions, and reads `MAX_VERSIONS` at most. */
export function versionNames(bytes: Uint8Array): readonly string[] {
  return hex(bytes.subarray(0, MAX_VERSIONS * VERSION_BYTES)).match(new RegExp(`.{${2 * VERSION_BYTES}}`, 'g')) ?? [];
}

/** Combines leaks into one that has the highest leaked epoch, and the versions of all. */
export function joinedLeaks(first: AppLeak, ...more: readonly (AppLeak | undefined)[]): AppLeak {
  const all = [first, ...more].filter((leak) => leak !== undefined);
  return {
    appEpoch: Math.max(...all.map(({ appEpoch }) => appEpoch)),
    versions: [...new Set(all.flatMap(({ versions }) => versions))].slice(0, MAX_VERSIONS),
  };
}

/**
 * Writes the notice of a leak that is sent along with a sealing key: a MAC, the last leaked epoch and the blocked
 * versions.
 * @param signature the signature on the sealing key. The MAC covers it, which ties the notice to the application and
 *   the time
 */
export function writeLeakNotice({ appEpoch, versions }: AppLeak, root: RootEpoch, signature: Uint8Array): Uint8Array {
  const body = Buffer.concat([uint32(appEpoch), Buffer.from(versions.join(''), 'hex')]);
  return Buffer.concat([macOf(body, root, signature), body]);
}

/**
 * Checks and reads a notice from `writeLeakNotice`.
 * @param signature the signature on the sealing key that the notice came with
 * @throws FormatError unless a holder of `root` has written the notice for that signature
 */
export function readLeakNotice(notice: Uint8Array, root: RootEpoch, signature: Uint8Array): AppLeak {
  const body = Buffer.from(notice.subarray(MAC_BYTES));
  if (body.length < 4 || !timingSafeEqual(notice.subarray(0, MAC_BYTES), macOf(body, root, signature)))
    throw new FormatError("a peer's leak record is refused, since it was not written by a replica for this response");
  return { appEpoch: body.readUInt32BE(), versions: versionNames(body.subarray(4)) };
}

/**
 * Reads the last leaked epoch from a notice without checking its MAC. This is for a caller that has no root key, and
 * that must have authenticated the replica instead.
 */
export function leakedEpochIn(notice: Uint8Array): number {
  return notice.length < MAC_BYTES + 4 ? NO_LEAK : Buffer.from(notice).readUInt32BE(MAC_BYTES);
}

function macOf(body: Uint8Array, { k256 }: RootEpoch, signature: Uint8Array): Uint8Array {
  const key = Buffer.from(hkdfSync('sha256', k256.scalar, 'dstack-leak-notice-v1', '', MAC_BYTES));
  return createHmac('sha256', key).update(signature).update(body).digest();
}
