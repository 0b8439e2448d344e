import { sha256 } from '../../lib/crypto/sha256.ts';
import { isAllZero } from '../../lib/encoding/bytes.ts';
import type { AppInfo } from '../../lib/x509/app-info-extension.ts';
import { BOOT_MR_DONE, claim, claims } from '../event-log/boundary.ts';
import { malformedLog } from '../event-log/log-error.ts';
import { replayRuntimeEvents } from '../event-log/replay.ts';
import { MAX_INIT_SCRIPTS } from '../launch/compose-digests.ts';
import { type NsmDocument, parseNsmDocument } from '../nitro/document.ts';
import { bootPcrs, EVENT_PCR } from '../nitro/tpm-pcrs.ts';
import { pcr } from '../nitro/verify.ts';
import { keyProviderInfoOf, type MrConfig, parseMrConfig } from '../sev-snp/mr-config.ts';
import { parseSnpReport, type SnpReport } from '../sev-snp/report.ts';
import { type TdReport, tdReportOf } from '../tdx/quote.ts';
import { type Pcrs, quotedPcr } from '../tpm/pcrs.ts';
import type { Attestation, RuntimeEvent, StackEvidence, TpmQuote } from './attestation.ts';
import type { PlatformClaims, VerifiedAttestation } from './verified.ts';
import { osImageHashOf, snpImageHashOf } from './vm-config.ts';

/**
 * The part of the event log that the measurements cover: everything so far, or up to and including `boot-mr-done`
 * without the key provider (notes/kms.md section 11.2).
 */
export type MeasurementView = 'runtime' | 'boot-time';

export interface AppInfoOptions {
  /** VM configuration to use instead of the embedded one; "" (the default) means the embedded one. */
  readonly config?: string;
  readonly view: MeasurementView;
}

const EMPTY = new Uint8Array();
const HASH_BYTES = 32;
const ZERO_HASH = new Uint8Array(HASH_BYTES);
const NOT_VERIFIED_DEVICE = sha256();

/**
 * Identity and measurements of verified evidence (notes/attestation.md section 5, notes/kms.md section 11.2).
 * @throws VerificationError VM_CONFIG_MALFORMED, EVENT_LOG_MALFORMED
 */
export function appInfo(verified: VerifiedAttestation, options: AppInfoOptions): AppInfo {
  const { platform } = verified;
  const { stack } = verified.attestation;
  const { view } = options;
  if (platform.kind === 'sev-snp') return snpAppInfo(platform.report, platform.mrConfig, configOf(stack, options));
  const claimed = claimsOf(stack, options, false);
  const deviceId = sha256(rawDeviceId(platform));
  switch (platform.kind) {
    case 'tdx': {
      const rtmr3 = view === 'boot-time' ? platform.bootRtmr3 : platform.report.rtmrs[3];
      return { ...claimed, deviceId, ...tdxMeasurements(platform.report, stack, view, rtmr3) };
    }
    case 'gcp-tdx': {
      const pcr14 = view === 'boot-time' ? platform.bootPcr14 : quotedPcr(platform.tpm.pcrs, 14);
      return { ...claimed, deviceId, ...gcpMeasurements(platform.tpm.pcrs, claimed.osImageHash, stack, view, pcr14) };
    }
    case 'nitro-enclave':
      return { ...claimed, deviceId, ...nitroMeasurements(platform.document, claimed.osImageHash) };
    case 'aws-nitro-tpm': {
      const { document, bootPcr14 } = platform;
      const pcr14 = view === 'boot-time' ? bootPcr14 : quotedPcr(document.pcrs, EVENT_PCR);
      return { ...claimed, deviceId, ...nitroTpmMeasurements(document, stack, view, pcr14) };
    }
  }
}

/**
 * The same for unverified evidence: for display, and for an agent that describes itself. It does not read the device,
 * so except on SEV-SNP its id is the SHA-256 of no bytes. V1 evidence may embed a whole system configuration.
 * @throws VerificationError VM_CONFIG_MALFORMED, EVENT_LOG_MALFORMED, QUOTE_MALFORMED, NSM_DOCUMENT_MALFORMED,
 *   SNP_REPORT_MALFORMED, MR_CONFIG_MALFORMED, TPM_PCR_MISSING
 */
export function unverifiedAppInfo({ platform, stack, wire }: Attestation, options: AppInfoOptions): AppInfo {
  if (platform.kind === 'sev-snp')
    return snpAppInfo(parseSnpReport(platform.report), parseMrConfig(platform.mrConfig), configOf(stack, options));
  const claimed = { ...claimsOf(stack, options, wire === 'v1'), deviceId: NOT_VERIFIED_DEVICE };
  switch (platform.kind) {
    case 'tdx':
      return { ...claimed, ...tdxMeasurements(tdReportOf(platform.quote), stack, options.view) };
    case 'gcp-tdx':
      return {
        ...claimed,
        ...gcpMeasurements(claimedPcrs(platform.tpmQuote), claimed.osImageHash, stack, options.view),
      };
    case 'nitro-enclave':
      return { ...claimed, ...nitroMeasurements(parseNsmDocument(platform.nsmQuote), claimed.osImageHash) };
    case 'aws-nitro-tpm':
      return { ...claimed, ...nitroTpmMeasurements(parseNsmDocument(platform.attestationDoc), stack, options.view) };
  }
}

/** SHA-256 over PCR0, PCR1 and PCR2 of an enclave: the hash of its image, 32 bytes (notes/attestation.md section 7). */
export function nitroImageHash({ pcrs }: NsmDocument): Uint8Array {
  return sha256(pcr(pcrs, 0), pcr(pcrs, 1), pcr(pcrs, 2));
}

/** The part of AppInfo that comes from run-time events and VM configuration. */
function claimsOf(
  stack: StackEvidence,
  options: AppInfoOptions,
  unwrap: boolean,
): Omit<AppInfo, 'deviceId' | 'mrSystem' | 'mrAggregated'> {
  const { runtimeEvents } = stack;
  return {
    appId: claim(runtimeEvents, 'app-id'),
    composeHash: claim(runtimeEvents, 'compose-hash'),
    instanceId: claim(runtimeEvents, 'instance-id'),
    osImageHash: osImageHashOf(configOf(stack, options), { unwrap }),
    keyProviderInfo: keyProvider(runtimeEvents, options.view),
    initScriptHashes: initScriptHashes(runtimeEvents),
  };
}

/** The VM configuration in force: the given one, else the embedded one. */
function configOf({ config }: StackEvidence, options: AppInfoOptions): string {
  const given = options.config ?? '';
  return given === '' ? config : given;
}

/** One hash per init script of the launch, at most five (notes/attestation.md section 2.4). */
function initScriptHashes(events: readonly RuntimeEvent[]): Uint8Array[] {
  const hashes = claims(events, 'init-script-hash');
  if (hashes.length > MAX_INIT_SCRIPTS) malformedLog(`more than ${MAX_INIT_SCRIPTS} init-script-hash events`);
  for (const hash of hashes) if (hash.length !== HASH_BYTES) malformedLog(`init-script-hash of ${hash.length} bytes`);
  return hashes;
}

/** Empty in the boot-time view, which ends before the key provider is chosen. */
function keyProvider(events: readonly RuntimeEvent[], view: MeasurementView): Uint8Array {
  return view === 'boot-time' ? EMPTY : claim(events, 'key-provider');
}

/** The part of a TDX report that both measurements are made of. */
export type TdxReportMeasurements = Pick<TdReport, 'mrTd' | 'rtmrs' | 'mrConfigId' | 'mrOwner' | 'mrOwnerConfig'>;

/** @param rtmr3 as of the view; replayed from the events unless verification has done that */
export function tdxMeasurements(
  report: TdxReportMeasurements,
  { runtimeEvents }: Pick<StackEvidence, 'runtimeEvents'>,
  view: MeasurementView,
  rtmr3 = replayRuntimeEvents(runtimeEvents, 'sha384', view === 'boot-time' ? BOOT_MR_DONE : null),
): Pick<AppInfo, 'mrSystem' | 'mrAggregated'> {
  const [rtmr0, rtmr1, rtmr2] = report.rtmrs;
  const boot = [report.mrTd, rtmr0, rtmr1, rtmr2];
  const owner = [report.mrConfigId, report.mrOwner, report.mrOwnerConfig];
  const isOwned = !owner.every(isAllZero);
  return {
    mrSystem: sha256(...boot, providerHash(runtimeEvents, view)),
    mrAggregated: sha256(...boot, rtmr3, ...(isOwned ? owner : [])),
  };
}

function providerHash(events: readonly RuntimeEvent[], view: MeasurementView): Uint8Array {
  const provider = keyProvider(events, view);
  return provider.length === 0 ? ZERO_HASH : sha256(provider);
}

/**
 * Measurements from the vTPM's PCRs. The system measurement uses the image hash from the VM configuration
 * (notes/attestation.md section 5).
 */
function gcpMeasurements(
  pcrs: Pcrs,
  osImageHash: Uint8Array,
  { runtimeEvents }: StackEvidence,
  view: MeasurementView,
  pcr14 = replayRuntimeEvents(runtimeEvents, 'sha256', view === 'boot-time' ? BOOT_MR_DONE : null),
): Pick<AppInfo, 'mrSystem' | 'mrAggregated'> {
  return {
    mrSystem: sha256(osImageHash, providerHash(runtimeEvents, view)),
    mrAggregated: sha256(quotedPcr(pcrs, 0), quotedPcr(pcrs, 2), pcr14),
  };
}

function claimedPcrs({ pcrValues }: TpmQuote): Pcrs {
  return new Map(pcrValues.map(({ index, value }) => [index, value]));
}

/** @param pcr14 as of the view; replayed from the events unless verification has done that */
function nitroTpmMeasurements(
  document: NsmDocument,
  { runtimeEvents }: StackEvidence,
  view: MeasurementView,
  pcr14 = replayRuntimeEvents(runtimeEvents, 'sha384', view === 'boot-time' ? BOOT_MR_DONE : null),
): Pick<AppInfo, 'mrSystem' | 'mrAggregated'> {
  const boot = bootPcrs(document);
  return { mrSystem: sha256(...boot, providerHash(runtimeEvents, view)), mrAggregated: sha256(...boot, pcr14) };
}

function nitroMeasurements(
  document: NsmDocument,
  osImageHash: Uint8Array,
): Pick<AppInfo, 'mrSystem' | 'mrAggregated' | 'composeHash'> {
  const image = nitroImageHash(document);
  return { mrSystem: image, mrAggregated: image, composeHash: osImageHash };
}

/**
 * Everything comes from the report and the document whose hash is HOST_DATA. Nothing is measured after the launch, so
 * both views are equal.
 */
function snpAppInfo({ measurement, hostData, chipId }: SnpReport, mrConfig: MrConfig, config: string): AppInfo {
  return {
    appId: mrConfig.appId,
    composeHash: mrConfig.composeHash,
    instanceId: mrConfig.instanceId,
    deviceId: sha256(chipId),
    ...snpMeasurements(measurement, hostData),
    osImageHash: snpImageHashOf(config),
    keyProviderInfo: keyProviderInfoOf(mrConfig),
    initScriptHashes: mrConfig.initScriptHashes,
  };
}

export function snpMeasurements(
  measurement: Uint8Array,
  hostData: Uint8Array,
): Pick<AppInfo, 'mrSystem' | 'mrAggregated'> {
  return { mrSystem: sha256(measurement), mrAggregated: sha256(measurement, hostData) };
}

/**
 * The device id before hashing with SHA-256: the provisioning id of an Intel platform, the chip id of an AMD one, the
 * module id of a NitroTPM, and PCR4 of an enclave, which measures the id of its parent instance (notes/kms.md section
 * 11.2). AWS always reports PCR4; development tools that do not, name no device.
 */
export function rawDeviceId(
  platform: PlatformClaims | { readonly kind: NsmDocument['platform']; readonly document: NsmDocument },
): Uint8Array {
  switch (platform.kind) {
    case 'tdx':
    case 'gcp-tdx':
      return platform.ppid;
    case 'nitro-enclave':
      return platform.document.pcrs.get(4) ?? EMPTY;
    case 'aws-nitro-tpm':
      return Buffer.from(platform.document.moduleId, 'utf8');
    case 'sev-snp':
      return platform.report.chipId;
  }
}
