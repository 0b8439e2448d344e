import type { EvidenceSource } from '../attestation/evidence/evidence-source.js';
import { decodeAttestation } from '../attestation/wire/decode.js';
import { deviceEvidence } from '../attester/device-evidence.js';
import { Recent } from '../lib/async/recent.js';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.js';
import { type LaunchConfig, launchConfigOf, readLaunchConfig } from './launch-config.js';
import type { DstackKmsOptions } from './options.js';

/** Evidence of this machine: made by the given function, else by the TEE device. */
export function ownEvidence(options: DstackKmsOptions): Pick<EvidenceSource, 'attest'> {
  const { attest } = options;
  if (attest === undefined) return fromDevice(options);
  return {
    async attest(reportData, { signal } = {}) {
      const attestation = decodeAttestation(await attest(reportData, signal));
      if (Buffer.compare(attestation.stack.reportData, reportData) !== 0)
        throw new EvidenceSourceError('DEVICE_FAILED', 'attest() returned evidence over other report data');
      return attestation;
    },
  };
}

/** Opens the device at the first call, so that a program without one can still be started. */
function fromDevice(options: DstackKmsOptions): Pick<EvidenceSource, 'attest'> {
  const appId = options.appId === undefined ? null : Uint8Array.from(Buffer.from(options.appId, 'hex'));
  const device = new Recent(async () =>
    deviceEvidence({ ...(await launchConfig(options)), appId, environment: process.env }),
  );
  return { attest: async (reportData, call) => (await device.get()).attest(reportData, call) };
}

/** What the options say about the launch of this machine, else what its host says. @throws ConfigError */
export async function launchConfig({
  vmConfig,
  mrConfig,
  sysConfigFile,
}: Omit<DstackKmsOptions, 'urls'>): Promise<LaunchConfig> {
  const found = vmConfig === undefined ? await readLaunchConfig(process.env, sysConfigFile) : launchConfigOf(vmConfig);
  return { ...found, mrConfig: mrConfig ?? found.mrConfig };
}
