import { PLATFORM_NAMES } from '../../attestation/tee-variant.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { platformBesideAgent } from './beside-agent.ts';
import { type AgentPlatform, appIdOf, type PlatformInputs } from './platform.ts';
import { deviceEvidence } from '../../attester/device-evidence.ts';
import { deviceGpus } from '../../attester/gpu/device-gpus.ts';

/** null for any. */
const VARIANTS = {
  tdx: 'dstack-tdx',
  'gcp-tdx': 'dstack-gcp-tdx',
  'sev-snp': 'dstack-amd-sev-snp',
  nitro: 'dstack-nitro-enclave',
  'nitro-tpm': 'dstack-aws-nitro-tpm',
  auto: null,
} as const;

/**
 * The configured platform. `auto` never falls back to a simulated one.
 * @throws EvidenceSourceError NOT_THIS_PLATFORM, NativeModuleError without the addon
 */
export async function choosePlatform(inputs: PlatformInputs): Promise<AgentPlatform> {
  const { core, compose, vmConfig, mrConfig, environment, hostDeadlineMs } = inputs;
  // Loaded only here, so that production never has the simulator in memory.
  if (core.platform === 'fixture') return (await import('./simulated-platform.ts')).fixturePlatform(inputs);
  if (core.platform === 'development') return (await import('./simulated-platform.ts')).developmentPlatform(inputs);
  if (core.platform === 'agent') return platformBesideAgent(inputs);
  const wanted = VARIANTS[core.platform];
  const appId = appIdOf(core, compose);
  const evidence = await deviceEvidence({ vmConfig, mrConfig, appId, environment, hostDeadlineMs });
  if (wanted !== null && evidence.variant !== wanted) {
    throw new EvidenceSourceError(
      'NOT_THIS_PLATFORM',
      `this machine is ${PLATFORM_NAMES[evidence.variant]}, not ${PLATFORM_NAMES[wanted]} as default.core.platform says`,
    );
  }
  const gpus = deviceGpus();
  return { evidence, gpus, simulatorForm: false, measuresProvisioning: false, banner: [], collateral: null };
}
