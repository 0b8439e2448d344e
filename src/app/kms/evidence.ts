import { explainedEvidence } from '../../attester/explained-evidence.js';
import type { QuoteService } from '../../attester/quote-service.js';
import type { KmsEvidenceConfig } from '../../kms/config/kms-evidence-config.js';
import { hex } from '../../lib/encoding/hex.js';
import { messageChain } from '../../lib/errors/base.js';
import type { OwnEvidence } from '../../kms/own-evidence.js';
import { createAgentEvidence } from '../../kms/agent-evidence.js';
import { createAgentCall, defaultAgentAddress } from '../../kms/agent-http.js';
import { NO_LAUNCH_CONFIG, readLaunchConfig } from '../../client/launch-config.js';
import { vsockConnector } from '../../native/vsock-connector.js';
import { deviceEvidence } from '../../attester/device-evidence.js';
import type { Log } from '../../lib/log/log.js';
import { unexplainedWarning } from '../../attester/explained-evidence.js';

export interface KmsEvidenceInputs {
  /** Unix seconds. */
  readonly clock: () => number;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly log: Log;
}

/**
 * Evidence of the KMS's own machine, from the configured source.
 * @throws ConfigError for a file without a valid seed, EvidenceSourceError NOT_THIS_PLATFORM
 */
export async function chooseKmsEvidence(config: KmsEvidenceConfig, inputs: KmsEvidenceInputs): Promise<OwnEvidence> {
  switch (config.source) {
    case 'agent':
      return createAgentEvidence(createAgentCall(config.address ?? defaultAgentAddress(), vsockConnector));
    case 'device': {
      const appId = config.appId === '' ? null : Buffer.from(config.appId, 'hex');
      const launch = await readLaunchConfig(inputs.environment).catch((error: unknown) => {
        inputs.log.warn({ error: messageChain(error) }, 'the evidence of this KMS names no OS image');
        return NO_LAUNCH_CONFIG;
      });
      const device = await deviceEvidence({ ...launch, appId, environment: inputs.environment });
      return explainedEvidence(device, unexplainedWarning(inputs.log));
    }
    case 'development':
      // Loaded only here, so that production never has the simulator in memory.
      return (await import('./simulated-evidence.js')).developmentEvidence(config, inputs);
  }
}

/**
 * Sends the KMS's own evidence requests through the quote service, since unattested sessions queue for the same device.
 */
export function queuedOwnEvidence(own: OwnEvidence, service: QuoteService): OwnEvidence {
  return {
    async attest(reportData, { signal, requester = { fairnessKey: 'kms', waitMs: null } } = {}) {
      const bound = Uint8Array.from(reportData);
      const key = `attest ${hex(bound)}`;
      return service.ask({ key, task: () => own.attest(bound) }, { signal, requester });
    },
  };
}
