import { PLATFORM_NAMES, type TeeVariant } from '../../attestation/tee-variant.js';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.js';
import { type AgentPlatform, appIdOf, type PlatformInputs } from './platform.js';
import { deviceEvidence } from '../../attester/device-evidence.js';
import { deviceGpus } from '../../attester/gpu/device-gpus.js';

/**
 * The configured platform. `auto` never falls back to a simulated one.
 * @throws EvidenceSourceError NOT_THIS_PLATFORM, NativeModuleError without the addon
 */
export async function choosePlatform(inputs: PlatformInputs): Promise<AgentPlatform> {
  const { platform } = inputs.core;
  switch (platform) {
    case 'fixture':
      // Loaded only here, so that production never has the simulator in memory.
      return (await import('./simulated-platform.js')).fixturePlatform(inputs);
    case 'development':
      return (await import('./simulated-platform.js')).developmentPlatform(inputs);
    case 'tdx':
      return devicePlatform(inputs, 'dstack-tdx');
    case 'gcp-tdx':
      return devicePlatform(inputs, 'dstack-gcp-tdx');
    case 'sev-snp':
      return devicePlatform(inputs, 'dstack-amd-sev-snp');
    case 'nitro':
      return devicePlatform(inputs, 'dstack-nitro-enclave');
    case 'nitro-tpm':
      return devicePlatform(inputs, 'dstack-aws-nitro-tpm');
    case 'auto':
      return devicePlatform(inputs, null);
  }
}

/** @param wanted null for any */
async function devicePlatform(
  { core, compose, vmConfig, mrConfig, environment, hostDeadlineMs }: PlatformInputs,
  wanted: TeeVariant | null,
): Promise<AgentPlatform> {
  const evidence = await deviceEvidence({
    vmConfig,
    mrConfig,
    appId: appIdOf(core, compose),
    environment,
    hostDeadlineMs,
  });
  if (wanted !== null && evidence.variant !== wanted) {
    throw new EvidenceSourceError(
      'NOT_THIS_PLATFORM',
      `this machine is ${PLATFORM_NAMES[evidence.variant]}, not ${PLATFORM_NAMES[wanted]} as default.core.platform says`,
    );
  }
  const gpus = deviceGpus();
  return { evidence, gpus, simulatorForm: false, measuresProvisioning: false, banner: [], collateral: null };
}
