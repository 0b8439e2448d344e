import { hex } from '../../lib/encoding/hex.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { TeeVariant } from '../tee-variant.ts';
import { legacyDeviceIdOf } from './legacy-device-id.ts';
import { type GpusAtBoot, gpusAtBoot, measuredEvents } from './measured-events.ts';
import { type AppInfoOptions, appInfo } from './measurements.ts';
import type { VerifiedAttestation } from './verified.ts';

/**
 * Input of a release policy, with keys in the order of the webhook's JSON. Byte fields are lower-case hex without
 * prefix, "" where the evidence lacks them (notes/kms.md section 11.1).
 */
export interface BootInfo {
  readonly teeVariant: TeeVariant;
  readonly mrAggregated: string;
  readonly osImageHash: string;
  readonly mrSystem: string;
  readonly appId: string;
  readonly composeHash: string;
  readonly instanceId: string;
  readonly deviceId: string;
  readonly keyProviderInfo: string;
  readonly tcbStatus: string;
  readonly advisoryIds: readonly string[];
  /** Nitro Enclaves only: the device id before dstack 0.6. Of the services, only ours gets it under this name. */
  readonly legacyDeviceId?: string;
  /** GCP only: the project number in decimal, or "" if the vTPM's certificate has none. Of the services, only ours is told. */
  readonly gcpProject?: string;
  /** Missing where the hardware measured no event about GPUs. Of the policy services, only ours is told. */
  readonly gpus?: GpusAtBoot;
  /** Not from the evidence: the hash of the launch ticket that the machine presented; missing when it has none. */
  readonly launchTicketHash?: string;
}

const APP_ID_DIGITS = 40;
/** A contract gets short values padded with zeros, and would take them for others. */
const BYTES_IF_MEASURED = [
  ['composeHash', 'compose_hash', 32],
  ['instanceId', 'instance_id', 20],
] as const;

/**
 * BootInfo of verified evidence; `options` as for `appInfo`.
 * @throws VerificationError APP_ID_INVALID, APP_INFO_INVALID, VM_CONFIG_MALFORMED
 */
export function bootInfo(verified: VerifiedAttestation, options: AppInfoOptions): BootInfo {
  const info = shownBootInfo(verified, options);
  if (info.appId.length !== APP_ID_DIGITS) throw new VerificationError('APP_ID_INVALID', 'app_id must be 20 bytes');
  for (const [field, name, bytes] of BYTES_IF_MEASURED)
    if (info[field] !== '' && info[field].length !== bytes * 2)
      throw new VerificationError('APP_INFO_INVALID', `${name} must be ${bytes} bytes or empty`);
  return { ...info, tcbStatus: tcbStatusForPolicy(verified) };
}

/** Contracts accept only UpToDate, so that stands in for the status of an SEV-SNP machine while no minimum is set. */
export function tcbStatusForPolicy({ platform, tcbStatus }: VerifiedAttestation): string {
  return platform.kind === 'sev-snp' && tcbStatus === '' && platform.tcbProblem === null ? 'UpToDate' : tcbStatus;
}

/**
 * The same for display: also for evidence without a valid application id, which `bootInfo` refuses.
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function shownBootInfo(verified: VerifiedAttestation, options: AppInfoOptions): BootInfo {
  const info = appInfo(verified, options);
  const legacyDeviceId = legacyDeviceIdOf(verified.platform);
  const gpus = gpusAtBoot(measuredEvents(verified));
  return {
    teeVariant: verified.variant,
    mrAggregated: hex(info.mrAggregated),
    osImageHash: hex(info.osImageHash),
    mrSystem: hex(info.mrSystem),
    appId: hex(info.appId),
    composeHash: hex(info.composeHash),
    instanceId: hex(info.instanceId),
    deviceId: hex(info.deviceId),
    keyProviderInfo: hex(info.keyProviderInfo),
    tcbStatus: verified.tcbStatus,
    advisoryIds: verified.advisoryIds,
    ...(legacyDeviceId === undefined ? {} : { legacyDeviceId }),
    ...(verified.platform.kind === 'gcp-tdx' ? { gcpProject: verified.platform.tpm.gcpProject ?? '' } : {}),
    ...(gpus === null ? {} : { gpus }),
  };
}

/** BootInfo as it was before dstack 0.6, for policies that list the device ids of then. */
export function withLegacyDeviceId({ legacyDeviceId, ...info }: BootInfo): BootInfo {
  return { ...info, deviceId: legacyDeviceId ?? info.deviceId };
}

/** The webhook's JSON object: BootInfo, then the variant once more under the name that older webhooks use. */
export function bootInfoJson({
  gpus: _gpus,
  gcpProject: _gcpProject,
  legacyDeviceId: _legacyDeviceId,
  ...info
}: BootInfo): Omit<BootInfo, 'gpus' | 'gcpProject' | 'legacyDeviceId'> & { readonly attestationMode: TeeVariant } {
  return { ...info, attestationMode: info.teeVariant };
}
