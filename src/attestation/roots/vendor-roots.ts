import type { TrustRoots } from '../trust-roots.ts';
import { amdRoot } from './amd-roots.ts';
import { AWS_NITRO_ENCLAVES_ROOT_G1 } from './aws-nitro-enclaves-root-g1.ts';
import { GOOGLE_EK_AK_ROOT } from './google-ek-ak-root.ts';
import { INTEL_SGX_ROOT_CA } from './intel-sgx-root-ca.ts';

/**
 * The hardware vendors' own trust anchors, decoded anew on each call so that no caller can alter another's.
 */
export function vendorRoots(): TrustRoots {
  return {
    tdx: Uint8Array.from(Buffer.from(INTEL_SGX_ROOT_CA, 'base64')),
    nitroEnclave: Uint8Array.from(Buffer.from(AWS_NITRO_ENCLAVES_ROOT_G1, 'base64')),
    gcpTpm: Uint8Array.from(Buffer.from(GOOGLE_EK_AK_ROOT, 'base64')),
    sevSnp: { Genoa: amdRoot('Genoa'), Milan: amdRoot('Milan'), Turin: amdRoot('Turin') },
  };
}
