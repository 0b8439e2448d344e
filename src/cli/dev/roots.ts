// The roots of a development system, and the choice of the one that an application pins. `dstack init` and
// `dstack dev --compose` both choose here, so that they give a Compose file the same compose hash.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { readRootPin } from '../../client/root-pin.js';
import { hasLeakMark } from '../../kms/epochs/leak-mark.js';
import { hex } from '../../lib/encoding/hex.js';
import { firstSafeEpoch, recordedSafeEpoch } from '../fleet/past-leaks.js';
import { newestServed, trustedRoots } from '../fleet/root-files.js';
import { readKeptJson } from '../fleet/run.js';
import { KEYS } from './folder.js';

export interface DevelopmentRoots {
  /** The public key of each root's CA in hex, by root epoch. */
  readonly pins: readonly string[];
  /** The root epochs that follow a leak. All roots before such an epoch have leaked. Its own root may not exist yet. */
  readonly epochsAfterLeaks: readonly number[];
  /** The newest root epoch that has been served. */
  readonly servedEpoch: number;
}

/** Reads the roots from a development folder. `kmsRoot` is its first root, which is the only one until a rotation. */
export function developmentRoots(system: { readonly directory: string; readonly kmsRoot: string }): DevelopmentRoots {
  const { directory, kmsRoot } = system;
  if (trustedRoots(system).length > 0) return rootsOfFleet(directory);
  const keys = join(directory, KEYS);
  if (existsSync(join(keys, 'epochs/0'))) return rootsOfRotatedKms(keys);
  return { pins: [kmsRoot], epochsAfterLeaks: [], servedEpoch: 0 };
}

function rootsOfFleet(directory: string): DevelopmentRoots {
  return {
    pins: trustedRoots({ directory }).map(({ ca_pubkey }) => ca_pubkey),
    // These differ while a leaked root is being replaced.
    epochsAfterLeaks: [recordedSafeEpoch(directory), firstSafeEpoch(directory)],
    servedEpoch: newestServed({ directory }),
  };
}

/** A key directory has each earlier root in epochs/<epoch>, and its newest root at the top. */
function rootsOfRotatedKms(keys: string): DevelopmentRoots {
  const earlier = (epoch: number): string => join(keys, 'epochs', String(epoch));
  const folders: string[] = [];
  for (let epoch = 0; existsSync(earlier(epoch)); epoch++) folders.push(earlier(epoch));
  folders.push(keys);
  const followsLeak = (folder: string): boolean =>
    existsSync(join(folder, 'root-k256.key')) && hasLeakMark(readFileSync(join(folder, 'root-k256.key')));
  return {
    pins: folders.map((folder) => hex(readRootPin(readFileSync(join(folder, 'root-ca.crt'), 'utf8')))),
    epochsAfterLeaks: folders.flatMap((folder, epoch) => (followsLeak(folder) ? [epoch] : [])),
    servedEpoch: readKeptJson(join(keys, 'served-epochs.json'), z.object({ rootEpoch: z.int() }))?.rootEpoch ?? 0,
  };
}

/**
 * The root that an application pins if its owner names none. A pin never goes back to an earlier root. It goes forward
 * only to leave a leaked root, once the root after that leak is served. So a planned rotation changes no keys.
 * @param earlierPins the pins in the application's files, of which those of other KMSs are ignored
 */
export function rootToPin(roots: DevelopmentRoots, earlierPins: readonly (string | undefined)[]): string {
  const { pins, epochsAfterLeaks, servedEpoch } = roots;
  const servedAfterLeaks = epochsAfterLeaks.filter((epoch) => epoch <= servedEpoch);
  const pinnedEpochs = earlierPins.map((pin) => pins.indexOf(pin ?? ''));
  return pins[Math.max(0, ...servedAfterLeaks, ...pinnedEpochs)] ?? '';
}

export function hasLeaked({ pins, epochsAfterLeaks }: DevelopmentRoots, pin: string): boolean {
  return pins.slice(0, Math.max(0, ...epochsAfterLeaks)).includes(pin);
}
