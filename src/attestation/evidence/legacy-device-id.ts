import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { PlatformClaims } from './verified.ts';

/**
 * Before dstack 0.6, the device id of a Nitro Enclave was the hash of its module id up to the first dash. For AWS's ids,
 * `i-0123…-enc…`, that is the letter i. Lists written then still work (notes/kms.md section 11.2).
 */
export const SHARED_ENCLAVE_DEVICE_ID = hex(sha256('i'));

/** The warning for a list that contains it. */
export const SHARED_ENCLAVE_DEVICE_WARNING =
  'lists the device id that all Nitro Enclaves shared before upstream dstack 0.6, which allows any parent instance; list SHA-256(PCR4) of each instead';

/** The device id before dstack 0.6, hex; undefined on platforms where it did not change. */
export function legacyDeviceIdOf(platform: PlatformClaims): string | undefined {
  const raw = rawLegacyDeviceId(platform);
  return raw && hex(sha256(raw));
}

/** The same before hashing. */
export function rawLegacyDeviceId(platform: PlatformClaims): Uint8Array | undefined {
  if (platform.kind !== 'nitro-enclave') return undefined;
  const { moduleId } = platform.document;
  return Buffer.from(moduleId.slice(0, Math.max(moduleId.indexOf('-'), 0)), 'utf8');
}
