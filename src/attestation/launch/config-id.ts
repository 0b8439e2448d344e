import { keccak_256 } from '@noble/hashes/sha3.js';
import type { MrConfig } from '../sev-snp/mr-config.js';

/** In the order of their numbers in MRCONFIGID. */
const KEY_PROVIDERS = ['none', 'local-sgx', 'kms', 'tpm'];

export type LaunchIdentity = Pick<MrConfig, 'composeHash' | 'appId' | 'keyProvider' | 'keyProviderId'>;

/** The digest in MRCONFIGID of version 2 (spec/attestation.md section 5.5). */
export function configDigestV2({ composeHash, appId, keyProvider, keyProviderId }: LaunchIdentity): Uint8Array {
  return keccak_256(
    Buffer.concat([composeHash, appId, Uint8Array.of(KEY_PROVIDERS.indexOf(keyProvider)), keyProviderId]),
  );
}
