import {
  type MeasurementView,
  snpMeasurements,
  tdxMeasurements,
  type TdxReportMeasurements,
} from '../../attestation/evidence/measurements.ts';
import { configDigestV2 } from '../../attestation/launch/config-id.ts';
import type { TdxRegisters } from '../../attestation/launch/tdx-registers.ts';
import { mrConfigHostData, mrConfigText } from '../../attestation/sev-snp/mr-config.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { ConfigIdVersion } from './boot-variants.ts';
import type { Launch, PredictedEvent } from './launch-events.ts';

/** Values of a policy, 32 bytes each in hex; null for what cannot be known before the machine runs. */
export interface SystemMeasurements {
  readonly mr_system: string | null;
  readonly mr_aggregated: string | null;
}

/**
 * `mr_system` and `mr_aggregated` of a TDX machine (notes/image-measurement.md section 7).
 * @param view boot-time for an application that asks for keys, runtime for a KMS
 */
export function tdxSystem(
  { mrtd, rtmr0, rtmr1, rtmr2 }: TdxRegisters,
  launch: Launch,
  events: readonly PredictedEvent[],
  view: MeasurementView,
  configId: ConfigIdVersion,
): SystemMeasurements {
  const zeros = new Uint8Array(48);
  const report: TdxReportMeasurements = {
    mrTd: mrtd,
    rtmrs: [rtmr0, rtmr1, rtmr2, zeros],
    mrConfigId: Buffer.concat([Uint8Array.of(configId), configDigest(configId, launch)], 48),
    mrOwner: zeros,
    mrOwnerConfig: zeros,
  };
  const end = view === 'runtime' ? -1 : events.findIndex(({ event }) => event === 'boot-mr-done');
  const unknown = (end < 0 ? events : events.slice(0, end)).filter((event) => event.unknown !== null);
  const found = inHex(tdxMeasurements(report, { runtimeEvents: events }, view));
  return {
    mr_system: unknown.some(({ event }) => event === 'key-provider') ? null : found.mr_system,
    mr_aggregated: unknown.length > 0 ? null : found.mr_aggregated,
  };
}

/** The same on SEV-SNP, where nothing is measured after the launch. */
export function snpSystem(measurement: Uint8Array, launch: Launch): SystemMeasurements {
  const found = inHex(snpMeasurements(measurement, hostData(launch, launch.appEpoch)));
  return launch.compose.hasInstanceId ? { ...found, mr_aggregated: null } : found;
}

/** These bytes follow the version in MRCONFIGID (notes/attestation.md section 5.5). */
function configDigest(version: ConfigIdVersion, launch: Launch): Uint8Array {
  const { hash, keyProvider, keyProviderId } = launch.compose;
  switch (version) {
    case 0:
      return new Uint8Array();
    case 1:
      return hash;
    case 2:
      return configDigestV2({ composeHash: hash, appId: launch.appId, keyProvider, keyProviderId });
    case 3:
      return hostData(launch, launch.isEpochPinned ? launch.appEpoch : null);
  }
}

function hostData({ compose, appId, hasGpus }: Launch, appEpoch: number | null): Uint8Array {
  const { hash: composeHash, manifestVersion, initScripts, keyProvider, keyProviderId } = compose;
  const initScriptHashes = manifestVersion >= 3 ? initScripts : null;
  const instanceId = new Uint8Array();
  return mrConfigHostData(
    mrConfigText(
      { appEpoch, appId, composeHash, instanceId, initScriptHashes, keyProvider, keyProviderId },
      hasGpus ? compose.gpuPolicyHash : null,
    ),
  );
}

function inHex({ mrSystem, mrAggregated }: { mrSystem: Uint8Array; mrAggregated: Uint8Array }): SystemMeasurements {
  return { mr_system: hex(mrSystem), mr_aggregated: hex(mrAggregated) };
}
