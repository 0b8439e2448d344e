import { formatAppKeys } from './app-keys.js';
import { provisionFromKms } from './provision.js';
import type { EpochOptions } from './key-epochs.js';
import type { KmsClient } from './kms-client.js';

/**
 * All keys that an instance gets at boot from the KMS at `url`, as the text of `.appkeys.json` (spec/guest-agent.md section
 * 3.1).
 */
export async function appKeysFile(kms: KmsClient, url: string, epochs: EpochOptions): Promise<string> {
  const connect = (): KmsClient => ({ ...kms, getAppKey: (vmConfig) => kms.getAppKey(vmConfig, epochs) });
  // An empty configuration stands for the one in the evidence.
  const source = { kmsUrls: [url], connect, vmConfig: '', onFailure: () => undefined };
  return formatAppKeys((await provisionFromKms(source)).keys);
}
