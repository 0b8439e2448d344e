import { deviceEvidence } from '../../attester/device-evidence.ts';
import { explainedEvidence, unexplainedWarning } from '../../attester/explained-evidence.ts';
import { NO_LAUNCH_CONFIG, readLaunchConfig } from '../../client/launch-config.ts';
import type { OwnEvidence } from '../../kms/self/own-evidence.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { Log } from '../../lib/log/log.ts';

/**
 * Evidence of the KMS's own machine, from its TEE device.
 * @param appId hex, or empty for none
 * @throws EvidenceSourceError NOT_THIS_PLATFORM
 */
export async function kmsDeviceEvidence(
  appId: string,
  environment: Readonly<Record<string, string | undefined>>,
  log: Log,
): Promise<OwnEvidence> {
  const launch = await readLaunchConfig(environment).catch((error: unknown) => {
    log.warn({ error: messageChain(error) }, 'the evidence of this KMS names no OS image');
    return NO_LAUNCH_CONFIG;
  });
  const device = await deviceEvidence({
    ...launch,
    appId: appId === '' ? null : Buffer.from(appId, 'hex'),
    environment,
  });
  return explainedEvidence(device, unexplainedWarning(log));
}
