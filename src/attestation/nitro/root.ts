import { AWS_NITRO_ENCLAVES_ROOT_G1 } from '../roots/aws-nitro-enclaves-root-g1.ts';
import type { TrustRoots } from '../trust-roots.ts';
import type { NitroPlatform } from './document.ts';

const AWS_ROOT = Uint8Array.from(Buffer.from(AWS_NITRO_ENCLAVES_ROOT_G1, 'base64'));

/** The trust anchor of a platform, DER. Replacing that of one platform never affects the other. */
export function nitroRoot(roots: TrustRoots, platform: NitroPlatform): Uint8Array {
  return platform === 'nitro-enclave' ? roots.nitroEnclave : (roots.nitroTpm ?? AWS_ROOT);
}
