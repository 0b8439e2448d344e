// Tells whether the files of a project were made for a development system or for production.
import { existsSync, readFileSync } from 'node:fs';
import { sealsDisk } from '../../../attestation/key-providers.ts';
import type { ExpectFile } from '../../../attestation/verdict/expect-file.ts';
import { sha256 } from '../../../lib/crypto/sha256.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { attempt } from '../../attempt.ts';
import { type DevelopmentRoots, developmentRoots } from '../development/roots.ts';
import { visibleSystem } from '../development/system-file.ts';
import type { Previous } from './manifest.ts';
import { plainHex } from './project.ts';

/** The default OS image of `dstack dev`. It marks development files even if their system is gone, or is a colleague's. */
const USUAL_DEVELOPMENT_IMAGE = hex(sha256('development image'));

/** True if this is a root of the shell's development system, or else of the one in ~/.dstack-dev. */
export function isDevelopmentRoot(root: string): boolean {
  const system = visibleSystem();
  if (system === null || root === '') return false;
  if (root === system.kmsRoot || policyNamesRoot(system.policyFile, root)) return true;
  return visibleRoots().all.some(({ pin }) => pin === root);
}

/** The roots of that system. There are none if its folder is damaged, which must not stop a command for production. */
export function visibleRoots(): DevelopmentRoots {
  const system = visibleSystem();
  const roots = system && attempt(() => developmentRoots(system.directory));
  return roots ?? { all: [], epochsAfterLeaks: [], servedEpoch: 0 };
}

/** True if a development system's policy file exists, and names this root. @param root a CA's public key in hex */
export function policyNamesRoot(policyFile: string, root: string): boolean {
  return root !== '' && existsSync(policyFile) && readFileSync(policyFile, 'utf8').includes(root);
}

/** True for the default OS image of `dstack dev`, whichever development system the shell sees. */
export const isUsualDevelopmentImage = (image: string): boolean => plainHex(image) === USUAL_DEVELOPMENT_IMAGE;

export const isDevelopmentImage = (image: string): boolean =>
  [USUAL_DEVELOPMENT_IMAGE, visibleSystem()?.osImage].includes(plainHex(image));

/** Whether the files in a folder are for development or for production; null if they show neither. */
export function siteOf(previous: Previous | null, expected: ExpectFile): 'development' | 'production' | null {
  if (previous !== null && sealsDisk(previous.keyProvider)) return 'production';
  const root = pinOf(previous) ?? expected.kmsRoots?.map(plainHex).at(-1);
  if (root === undefined) return null;
  const { osImages = [], kmsRoots = [] } = expected;
  const bootsDevelopment = kmsRoots.length === 1 && osImages.length > 0 && osImages.every(isDevelopmentImage);
  if (previous?.lock.production !== undefined) return previous.lock.production ? 'production' : 'development';
  return isDevelopmentRoot(root) || bootsDevelopment ? 'development' : 'production';
}

/** The KMS root that a file pins. */
export function pinOf(previous: Previous | null): string | undefined {
  const pin = previous?.keyProvider === 'kms' ? previous.members['key_provider_id'] : undefined;
  return typeof pin === 'string' && pin !== '' ? pin.toLowerCase() : undefined;
}
