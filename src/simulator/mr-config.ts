import { mrConfigText } from '../attestation/sev-snp/mr-config.js';
import type { DevelopmentApp } from './boot-events.js';

/**
 * The MrConfig document a host passes to a guest at launch (notes/attestation.md section 5.5).
 * @throws TypeError for an identity of the wrong length
 */
export function mrConfigDocument({ appId, composeHash, instanceId, keyProvider }: DevelopmentApp): string {
  if (appId.length !== 20) throw new TypeError('appId must be 20 bytes');
  if (composeHash.length !== 32) throw new TypeError('composeHash must be 32 bytes');
  if (instanceId.length !== 20 && instanceId.length !== 0) throw new TypeError('instanceId must be 20 bytes or empty');
  const { name, id } = keyProvider ?? { name: 'none', id: '' };
  const keyProviderId = Buffer.from(id, 'hex');
  return mrConfigText({ appId, composeHash, instanceId, initScriptHashes: null, keyProvider: name, keyProviderId });
}
