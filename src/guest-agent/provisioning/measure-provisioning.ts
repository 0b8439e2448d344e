import { measuredName } from '../../attestation/key-providers.ts';
import { isSystemReady } from '../../attestation/event-log/boundary.ts';
import { appEpochIn, appEpochPayload } from '../../attestation/evidence/app-epoch.ts';
import type { RuntimeEvent } from '../../attestation/evidence/attestation.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { keyProviderId, keyProviderName } from '../../client/app-keys.ts';
import type { MeasuredLog } from '../measured-log.ts';
import type { Provisioned } from '../../client/provision.ts';

/**
 * Measures the events that state the key provider and the app epoch, in the order of the boot flow (notes/guest-agent.md section 13, steps
 * 6 and 7). Events this boot has already measured are skipped: after a restart, the agent must leave the registers
 * unchanged, and must not use keys of another provider or app epoch than the measured one.
 * @param soFar run-time events of this boot
 * @throws ConfigError CONFIG_INVALID when another provider or app epoch was measured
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
  const appEpoch = keyProvider.kind === 'kms' && !keys.epochsUnknown ? (keys.appEpoch ?? 0) : null;
  if (appEpoch !== (appEpochIn(soFar) ?? appEpoch))
    throw new ConfigError('CONFIG_INVALID', 'the keys are of another app epoch than the one this boot measured');
  const once = async (event: string, payload: Uint8Array): Promise<void> => {
    if (!soFar.some((earlier) => earlier.event === event)) await log.emitBoot(event, payload);
  };
  if (osImageHash !== null) await once('os-image-hash', osImageHash);
  await once('key-provider', provider);
  // An event after the end of the boot does not count.
  if (appEpoch !== null && !isSystemReady(soFar)) await once('app-epoch', appEpochPayload(appEpoch));
  await once('system-ready', new Uint8Array());
}
