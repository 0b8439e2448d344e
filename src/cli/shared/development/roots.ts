// The roots of a development system, and the choice of the one that an application pins. `dstack init` and
// `dstack dev` both choose here, so that they give a Compose file the same compose hash.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { readRootPin } from '../../../client/root-pin.ts';
import { hasLeakMark } from '../../../kms/keys/leak-mark.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { KEYS } from './folder.ts';
import { readKeptJson } from '../fleet-folder/disk.ts';
import { caFile } from '../fleet-folder/paths.ts';
import { recordsOf } from '../fleet-folder/records.ts';
import { newestServed, trustedRoots } from '../fleet-folder/roots.ts';

export interface DevelopmentRoot {
  readonly epoch: number;
  /** The public key of its CA, in hex. */
  readonly pin: string;
  /** The path of its CA certificate. A fleet has that file only once the root has been served. */
  readonly certificate: string;
}

export interface DevelopmentRoots {
  /** From the first root on. */
  readonly all: readonly DevelopmentRoot[];
  /** The root epochs that follow a leak. All roots before such an epoch have leaked. Its own root may not exist yet. */
  readonly epochsAfterLeaks: readonly number[];
  /** The newest root epoch that has been served. */
  readonly servedEpoch: number;
}

export function developmentRoots(directory: string): DevelopmentRoots {
  const stored = rootsInKeyDirectory(join(directory, KEYS));
  if (trustedRoots({ directory }).length === 0) return stored;
  const ofFleet = rootsOfFleet(directory);
  return {
    // The key directory of a fleet has a copy of the first root's certificate.
    all: [...stored.all.slice(0, 1), ...ofFleet.all.filter(({ epoch }) => epoch > 0)],
    epochsAfterLeaks: [...ofFleet.epochsAfterLeaks, recordsOf({ directory }).firstSafeEpoch],
    servedEpoch: ofFleet.servedEpoch,
  };
}

/** The roots that a fleet's folder has verified, in development or in production. */
export function rootsOfFleet(directory: string): DevelopmentRoots {
  const records = recordsOf({ directory });
  return {
    all: trustedRoots({ directory })
      .map(({ ca_pubkey }, epoch) => ({ epoch, pin: ca_pubkey, certificate: caFile({ directory }, epoch) }))
      .filter(({ pin }) => pin !== ''),
    // These two differ while a leaked root is being replaced.
    epochsAfterLeaks: [records.recordedSafeEpoch, records.leak?.rootEpoch ?? 0],
    servedEpoch: newestServed({ directory }),
  };
}

/** A key directory has each earlier root in epochs/<epoch>, and its newest root at the top. */
function rootsInKeyDirectory(keys: string): DevelopmentRoots {
  const earlier = (epoch: number): string => join(keys, 'epochs', String(epoch));
  const folders: string[] = [];
  for (let epoch = 0; existsSync(earlier(epoch)); epoch++) folders.push(earlier(epoch));
  if (existsSync(join(keys, 'root-ca.crt'))) folders.push(keys);
  const all = folders.map((folder, epoch) => {
    const certificate = join(folder, 'root-ca.crt');
    return { epoch, certificate, pin: hex(readRootPin(readFileSync(certificate, 'utf8'))) };
  });
  if (all.length < 2) return { all, epochsAfterLeaks: [], servedEpoch: 0 };
  const followsLeak = (folder: string): boolean =>
    existsSync(join(folder, 'root-k256.key')) && hasLeakMark(readFileSync(join(folder, 'root-k256.key')));
  return {
    all,
    epochsAfterLeaks: folders.flatMap((folder, epoch) => (followsLeak(folder) ? [epoch] : [])),
    servedEpoch: readKeptJson(join(keys, 'served-epochs.json'), z.object({ rootEpoch: z.int() }))?.rootEpoch ?? 0,
  };
}

/**
 * The root that an application pins if its owner names none. A pin never goes back to an earlier root. It goes forward
 * only to leave a leaked root, once the root after that leak is served. So a planned rotation changes no keys.
 * @param earlierPins the pins in the application's files, of which those of other KMSs are ignored
 */
export function rootToPin(roots: DevelopmentRoots, earlierPins: readonly string[] = []): DevelopmentRoot | undefined {
  const { all, epochsAfterLeaks, servedEpoch } = roots;
  const servedAfterLeaks = epochsAfterLeaks.filter((epoch) => epoch <= servedEpoch);
  const pinnedEpochs = all.filter(({ pin }) => earlierPins.includes(pin)).map(({ epoch }) => epoch);
  const earliest = Math.max(0, ...servedAfterLeaks, ...pinnedEpochs);
  return all.find(({ epoch }) => epoch >= earliest);
}

const safeEpochOf = ({ epochsAfterLeaks }: DevelopmentRoots): number => Math.max(0, ...epochsAfterLeaks);

/** True for a root of this system that is not active yet. */
export function isPending({ all, servedEpoch }: DevelopmentRoots, pin: string): boolean {
  return all.some((root) => root.pin === pin && root.epoch > servedEpoch);
}

export function hasLeaked(roots: DevelopmentRoots, pin: string): boolean {
  return roots.all.some((root) => root.pin === pin && root.epoch < safeEpochOf(roots));
}

/**
 * Says what a leaked pin costs, and how to leave it. Returns null for any other pin.
 * @param step what gives the application the next root, once that is served
 */
export function leakedPinWarning(roots: DevelopmentRoots, pin: string, step: string): string | null {
  if (!hasLeaked(roots, pin)) return null;
  const when =
    safeEpochOf(roots) <= roots.servedEpoch
      ? 'To pin the new root'
      : 'Activate the new root first, as docs/guides/after-a-leak.md says. To pin it';
  return `pins a root that has leaked, so the thief has its keys and can open its sealed secrets. ${when}, ${step}`;
}
