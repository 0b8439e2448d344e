import { keccak_256 } from '@noble/hashes/sha3.js';
import { isKnownProvider, KEY_PROVIDERS, providerMeasuredAs } from '../key-providers.ts';
import type { MrConfig } from '../sev-snp/mr-config.ts';

export type LaunchIdentity = Pick<MrConfig, 'composeHash' | 'appId' | 'keyProvider' | 'keyProviderId'>;

/** The digest in MRCONFIGID of version 2 (notes/attestation.md section 5.5). @throws TypeError for an unknown provider */
export function configDigestV2({ composeHash, appId, keyProvider, keyProviderId }: LaunchIdentity): Uint8Array {
  const name = providerMeasuredAs(keyProvider);
  if (!isKnownProvider(name)) throw new TypeError(`the number of the key provider ${name} is not known`);
  const { byte } = KEY_PROVIDERS[name];
  return keccak_256(Buffer.concat([composeHash, appId, Uint8Array.of(byte), keyProviderId]));
}
