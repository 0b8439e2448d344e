import type { CollateralGetter } from '../../attestation/collateral.ts';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import type { GpuSource } from '../../attestation/evidence/gpu-source.ts';
import type { DeviceEvidenceOptions } from '../../attester/device-evidence.ts';
import type { AppKeys } from '../../client/app-keys.ts';
import type { AgentCore } from '../../guest-agent/config/agent-config.ts';
import type { AppCompose } from '../../guest-agent/app-compose.ts';

/** The source of the agent's evidence, with settings that only simulated platforms have. */
export interface AgentPlatform {
  readonly evidence: EvidenceSource;
  readonly gpus: GpuSource;
  /** The existing simulator's form of GetQuote (notes/guest-agent.md section 12). */
  readonly simulatorForm: boolean;
  /** True when the agent itself must measure the provisioning events, because no boot flow does. */
  readonly measuresProvisioning: boolean;
  /** Warnings to log at start, so that nobody takes a simulation for real hardware; none on hardware. */
  readonly banner: readonly string[];
  /** Collateral of development machines, or null. */
  readonly collateral: CollateralGetter | null;
  /** Where another agent serves this machine's keys too. @throws ConfigError for other keys than those; EvidenceSourceError */
  readonly checkKeys?: (keys: AppKeys) => Promise<void>;
}

export interface PlatformInputs extends Pick<
  DeviceEvidenceOptions,
  'vmConfig' | 'mrConfig' | 'environment' | 'hostDeadlineMs'
> {
  readonly core: AgentCore;
  readonly compose: AppCompose;
  /** Unix seconds. */
  readonly clock: () => number;
}

/** The configured id, or the first 20 bytes of the compose hash (notes/guest-agent.md section 13, step 4). */
export function appIdOf({ provisioning }: AgentCore, compose: AppCompose): Uint8Array {
  return provisioning.appId === '' ? compose.hash.slice(0, 20) : Buffer.from(provisioning.appId, 'hex');
}
