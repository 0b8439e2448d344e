import type { QuoteService } from '../../attester/quote-service.ts';
import type { KmsEvidenceConfig } from '../../kms/config/kms-evidence-config.ts';
import type { KmsConfig } from '../../kms/config/kms-config.ts';
import { ownGateProblem } from '../../kms/authorization/release-gate.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { OwnEvidence } from '../../kms/self/own-evidence.ts';
import { createAgentEvidence } from '../../kms/self/agent-evidence.ts';
import { createAgentCall, defaultAgentAddress } from '../../kms/self/agent-http.ts';
import { vsockConnector } from '../../native/vsock-connector.ts';
import type { Log } from '../../lib/log/log.ts';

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
    case 'device':
      // Loaded only here, so that a KMS whose agent makes its evidence has no device driver in memory.
      return (await import('./device-evidence.ts')).kmsDeviceEvidence(config.appId, inputs.environment, inputs.log);
    case 'development':
      // Loaded only here, so that production never has the simulator in memory.
      return (await import('./simulated-evidence.ts')).developmentEvidence(config, inputs);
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

/** A KMS learns its platform from its first evidence. One that has root keys starts all the same, so that they can be backed up. */
export function warningOfOwnGate(own: OwnEvidence, config: KmsConfig, log: Log): OwnEvidence {
  let isKnown = false;
  return {
    async attest(...request) {
      const attestation = await own.attest(...request);
      if (isKnown) return attestation;
      isKnown = true;
      const problem = ownGateProblem(attestation.platform, config);
      if (problem !== null) log.warn({}, problem);
      return attestation;
    },
  };
}
