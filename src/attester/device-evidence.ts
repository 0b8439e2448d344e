import { randomUUID } from 'node:crypto';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { detectPlatform, PLATFORM_PATHS } from './detect-platform.ts';
import { createGcpTdxEvidenceSource, GCP_TPM_DEFAULTS } from './gcp-tdx-device.ts';
import { createNitroTpmEvidenceSource, nitroTpmDefaults } from './nitro-tpm-device.ts';
import { createNsmEvidenceSource, NSM_DEFAULTS } from './nsm-device.ts';
import { createSnpEvidenceSource, SNP_PATHS, SNP_TIMES } from './snp-device.ts';
import { createTdxEvidenceSource, TDX_PATHS, TDX_TIMES, type TdxDeviceOptions } from './tdx-device.ts';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import { loadNative } from '../native/loader.ts';

export interface DeviceEvidenceOptions {
  /** VM configuration to embed, JSON; "" for none. */
  readonly vmConfig: string;
  /** Document whose hash is the HOST_DATA of an SEV-SNP guest; "" for none. */
  readonly mrConfig: string;
  /** Application id an enclave states, 20 bytes, or null. */
  readonly appId: Uint8Array | null;
  /** Environment variables that locate the devices (notes/attestation.md section 1). */
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Milliseconds that the host has for a quote or report, if not a minute. No process can exit while it waits. */
  readonly hostDeadlineMs?: number | undefined;
}

/** Requests that may wait while the device serves another. */
const MAX_WAITING = 64;

/**
 * Evidence from the TEE device of this machine, never simulated.
 * @throws EvidenceSourceError NOT_THIS_PLATFORM, NativeModuleError without the addon
 */
export async function deviceEvidence(options: DeviceEvidenceOptions): Promise<EvidenceSource> {
  const { vmConfig, mrConfig, appId, environment, hostDeadlineMs } = options;
  const override = environment['DCAP_TDX_QUOTE_CONFIGFS_PATH'] ?? null;
  const variant = await detectPlatform({ ...PLATFORM_PATHS, tsmOverride: override }, `dstack-probe-${process.pid}`);
  switch (variant) {
    case 'dstack-tdx':
      return createTdxEvidenceSource(tdxOptions(options));
    case 'dstack-gcp-tdx':
      return createGcpTdxEvidenceSource({ ...tdxOptions(options), ...GCP_TPM_DEFAULTS });
    case 'dstack-amd-sev-snp':
      return createSnpEvidenceSource({
        native: loadNative(),
        paths: SNP_PATHS,
        times: { ...SNP_TIMES, reportDeadlineMs: hostDeadlineMs ?? SNP_TIMES.reportDeadlineMs },
        // Processes of different containers may have the same id.
        entryName: `dstack-${randomUUID()}`,
        mrConfig,
        config: vmConfig,
        maxWaiting: MAX_WAITING,
      });
    case 'dstack-nitro-enclave':
      return createNsmEvidenceSource({ native: loadNative(), ...NSM_DEFAULTS, appId });
    case 'dstack-aws-nitro-tpm':
      return createNitroTpmEvidenceSource({
        ...nitroTpmDefaults(environment),
        native: loadNative(),
        config: vmConfig,
        maxWaiting: MAX_WAITING,
      });
    case null:
      throw new EvidenceSourceError('NOT_THIS_PLATFORM', 'no TEE was found on this machine');
  }
}

function tdxOptions({ vmConfig, environment, hostDeadlineMs }: DeviceEvidenceOptions): TdxDeviceOptions {
  const paths = {
    ...TDX_PATHS,
    tsm: { ...TDX_PATHS.tsm, override: environment['DCAP_TDX_QUOTE_CONFIGFS_PATH'] ?? null },
    rtmrSysfsOverride: environment['DCAP_TDX_RTMR_SYSFS_PATH'] ?? null,
    ccel: environment['DSTACK_CCEL_FILE'] ?? TDX_PATHS.ccel,
  };
  return {
    native: loadNative(),
    paths,
    times: { ...TDX_TIMES, quoteDeadlineMs: hostDeadlineMs ?? TDX_TIMES.quoteDeadlineMs },
    config: vmConfig,
    maxWaiting: MAX_WAITING,
  };
}
