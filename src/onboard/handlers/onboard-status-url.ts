import { PLATFORM_NAMES } from '../../attestation/tee-variant.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { PlainRoute } from '../../http/rest/plain-route.ts';
import { caFingerprint } from '../../kms/keys/bootstrap-info.ts';
import type { AttestationInfo } from '../attestation-info.ts';
import type { MadeKeys, Onboarding } from '../onboarding.ts';
import type { Progress } from '../progress.ts';
import { jsonResponse } from '../../http/rest/json-response.ts';

export interface OnboardStatusOptions {
  readonly onboarding: Pick<Onboarding, 'made' | 'noNewRoot'>;
  readonly getProgress: () => Promise<Progress>;
  readonly siteName: string;
  /** Where the KMS will listen; null for the port of Onboard. */
  readonly kmsPort: number | null;
  readonly simulated: boolean;
  /** Number of holders who can restore a backup together; null without holders. */
  readonly backupThreshold: number | null;
  readonly sharesArrived: () => number;
}

/** `GET /status.json`: all that the Onboard page shows. It changes nothing. */
export function onboardStatusUrl(options: OnboardStatusOptions): PlainRoute {
  const { onboarding, getProgress, siteName, kmsPort, simulated, backupThreshold } = options;
  return {
    procedure: 'plain/onboard-status',
    verb: 'GET',
    path: '/status.json',
    async handle() {
      const { machine, registration } = await getProgress();
      return jsonResponse({
        site_name: siteName,
        machine: machine === null ? null : machineJson(machine),
        registration,
        no_new_root: onboarding.noNewRoot,
        keys: onboarding.made === null ? null : keysJson(onboarding.made),
        warnings: onboarding.made?.warnings ?? [],
        kms_port: kmsPort,
        simulated,
        backup_threshold: backupThreshold,
        shares_arrived: options.sharesArrived(),
      });
    },
  };
}

function machineJson({ bootInfo, ethRpcUrl, kmsContractAddress }: AttestationInfo): Readonly<Record<string, unknown>> {
  return {
    platform: PLATFORM_NAMES[bootInfo.teeVariant],
    tee_variant: bootInfo.teeVariant,
    mr_aggregated: bootInfo.mrAggregated,
    os_image_hash: bootInfo.osImageHash,
    device_id: bootInfo.deviceId,
    tcb_status: bootInfo.tcbStatus,
    advisory_ids: bootInfo.advisoryIds,
    app_id: bootInfo.appId,
    compose_hash: bootInfo.composeHash,
    instance_id: bootInfo.instanceId,
    mr_system: bootInfo.mrSystem,
    eth_rpc_url: ethRpcUrl,
    kms_contract_address: kmsContractAddress,
  };
}

function keysJson({ domain, k256PublicKey, info }: MadeKeys): Readonly<Record<string, unknown>> {
  return info === null
    ? { domain, k256_pubkey: hex(k256PublicKey) }
    : {
        domain,
        k256_pubkey: hex(k256PublicKey),
        measurement: hex(info.measurement),
        ca_fingerprint: hex(caFingerprint(info)),
        ca_pubkey: hex(info.caPublicKey),
        attestation: hex(info.attestation),
      };
}
