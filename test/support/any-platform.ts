import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { EvidenceSource } from '../../src/attestation/evidence/evidence-source.ts';
import { developmentGcpPcr0 } from '../../src/simulator/gcp/gcp-firmware.ts';
import { developmentGcpImage } from '../../src/simulator/gcp/gcp-image.ts';
import { createMachine, type MachineName } from '../../src/simulator/machines.ts';
import { developmentAwsImage } from '../../src/simulator/nitro/nitro-tpm-image.ts';
import { snpLaunchDigest } from '../../src/simulator/snp/snp-machine.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../src/simulator/tpm/tpm-pki.ts';
import { clock, IMAGE, launchMeasurements, SEED, type TestApp, type Workspace } from './development-kms.ts';

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const gcpImage = developmentGcpImage(IMAGE);

export const PLATFORMS: readonly MachineName[] = ['tdx', 'gcp-tdx', 'nitro-enclave', 'nitro-tpm', 'sev-snp'];
export const GCP_CONFIG = { os_image_hash: hex(gcpImage.osImageHash), gcp_measurement: gcpImage.document };
export const AWS_CONFIG = developmentAwsImage(IMAGE);
const CONFIGS: Partial<Record<MachineName, Record<string, unknown>>> = {
  'gcp-tdx': GCP_CONFIG,
  'nitro-tpm': AWS_CONFIG,
};

/** `core.…` of a KMS that makes its own root and serves machines of every platform. */
export function everyPlatform({ directory }: Workspace): Record<string, unknown> {
  const known = join(directory, 'images.json');
  const launches = [launchMeasurements(IMAGE), { measurement: hex(snpLaunchDigest(IMAGE)) }];
  writeFileSync(known, JSON.stringify({ [hex(IMAGE)]: launches }));
  return {
    insecure_skip_self_authorization: true,
    onboard: { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' },
    gcp_projects: [DEVELOPMENT_GCP_PROJECT],
    sev_snp_key_release: true,
    aws_nitro_tpm_key_release: true,
    image: { known_measurements: known, gcp_pcr0: [hex(developmentGcpPcr0())] },
  };
}

/** A machine of the platform that runs `app`. */
export function machineNamed(
  name: MachineName,
  app: TestApp,
  vmConfig: Readonly<Record<string, unknown>> = CONFIGS[name] ?? { os_image_hash: hex(IMAGE) },
): EvidenceSource {
  return createMachine(name, {
    ...app,
    seed: SEED,
    clock,
    imageHash: Buffer.from(String(vmConfig['os_image_hash']), 'hex'),
    vmConfig: JSON.stringify(vmConfig),
    instanceId: Buffer.alloc(20, 7),
    keyProvider: { name: 'kms', id: '' },
    eventVersion: 2,
  }).evidence;
}
