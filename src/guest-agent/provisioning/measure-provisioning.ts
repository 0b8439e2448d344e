import { measuredName } from '../../attestation/key-providers.js';
import type { RuntimeEvent } from '../../attestation/evidence/attestation.js';
import { hex } from '../../lib/encoding/hex.js';
import { ConfigError } from '../../lib/errors/config-error.js';
import { keyProviderId, keyProviderName } from '../../client/app-keys.js';
import type { MeasuredLog } from '../measured-log.js';
import type { Provisioned } from '../../client/provision.js';

/**
 * Measures the events that state the key provider, in the order of the boot flow (notes/guest-agent.md section 13, steps
 * 6 and 7). Events this boot has already measured are skipped: after a restart, the agent must leave the registers
 * unchanged, and must not use keys of another provider than the measured one.
 * @param soFar run-time events of this boot
 * @throws ConfigError CONFIG_INVALID when another provider was measured
 */
export async function measureProvisioning(
  { keys, osImageHash }: Provisioned,
  log: MeasuredLog,
  soFar: readonly RuntimeEvent[],
): Promise<void> {
  const { keyProvider } = keys;
  const id = hex(keyProviderId(keyProvider));
  const provider = Buffer.from(JSON.stringify({ name: measuredName(keyProviderName(keyProvider)), id }));
  const measured = soFar.find(({ event }) => event === 'key-provider');
  if (measured !== undefined && !provider.equals(measured.payload)) {
    throw new ConfigError('CONFIG_INVALID', 'the keys are of another provider than the one this boot measured');
  }
  const once = async (event: string, payload: Uint8Array): Promise<void> => {
    if (!soFar.some((earlier) => earlier.event === event)) await log.emitBoot(event, payload);
  };
  if (osImageHash !== null) await once('os-image-hash', osImageHash);
  await once('key-provider', provider);
  await once('system-ready', new Uint8Array());
}
