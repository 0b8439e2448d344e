import { deviceEvidence } from '../../attester/device-evidence.js';
import { explainedEvidence, unexplainedWarning } from '../../attester/explained-evidence.js';
import { NO_LAUNCH_CONFIG, readLaunchConfig } from '../../client/launch-config.js';
import type { OwnEvidence } from '../../kms/self/own-evidence.js';
import { messageChain } from '../../lib/errors/base.js';
import type { Log } from '../../lib/log/log.js';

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
