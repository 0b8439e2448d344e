import { hex } from '../../lib/encoding/hex.ts';
import type { QuoteVerdict } from '../dcap/verify-quote.ts';
import { measuredAppEpoch } from '../evidence/app-epoch.ts';
import { measuresEvents } from '../evidence/measured-events.ts';
import { appInfo, nitroImageHash } from '../evidence/measurements.ts';
import type { AppInfo } from '../../lib/x509/app-info-extension.ts';
import type { VerifiedAttestation } from '../evidence/verified.ts';
import type { NsmDocument } from '../nitro/document.ts';
import { BOOT_PCRS, bootPcrDigest } from '../nitro/tpm-pcrs.ts';
import type { VerifiedNsmDocument } from '../nitro/verify.ts';
import { cpuidText, levelsOf } from '../sev-snp/firmware.ts';
import type { SnpReport } from '../sev-snp/report.ts';
import type { SnpVerdict } from '../sev-snp/verify.ts';
import type { TdReport } from '../tdx/quote.ts';
import type { SgxReport } from '../tdx/sgx-report.ts';
import type { Claims } from './verdict.ts';

export function quoteClaims({ report, version, status, advisoryIds, fmspc, ppid, validUntil }: QuoteVerdict): Claims {
  return {
    kind: `${report.kind === 'sgx' ? 'sgx' : 'tdx'}-quote`,
    quoteVersion: version,
    tcbStatus: status,
    advisoryIds,
    fmspc: hex(fmspc),
    ppid: hex(ppid),
    validUntil: isoTime(validUntil),
    ...(report.kind === 'sgx' ? sgxClaims(report) : tdxClaims(report)),
  };
}

export function reportClaims(report: SnpReport, { tcbStatus, validUntil, revocationChecked }: SnpVerdict): Claims {
  return {
    kind: 'snp-report',
    tcbStatus,
    validUntil: isoTime(validUntil),
    revocation: revocationOf(revocationChecked),
    ...snpClaims(report),
  };
}

export function documentClaims({ document, validUntil }: VerifiedNsmDocument): Claims {
  return { kind: 'nsm-document', validUntil: isoTime(validUntil), ...nsmClaims(document) };
}

function revocationOf(isChecked: boolean): string {
  return isChecked ? 'not revoked' : 'not checked';
}

function snpClaims(report: SnpReport): Claims {
  const { cpuId, mitigations } = report;
  return {
    reportVersion: report.version,
    cpuid: cpuId && cpuidText(cpuId),
    cpuFamily: cpuId && cpuId.family,
    cpuModel: cpuId && cpuId.model,
    reportedLevels: cpuId && levelsOf(cpuId, report.reportedTcb),
    launchMitigations: mitigations && `0x${mitigations.launch.toString(16)}`,
    currentMitigations: mitigations && `0x${mitigations.current.toString(16)}`,
    policy: `0x${report.policy.toString(16)}`,
    measurement: hex(report.measurement),
    hostData: hex(report.hostData),
    chipId: hex(report.chipId),
    currentTcb: hex(report.currentTcb),
    reportedTcb: hex(report.reportedTcb),
    committedTcb: hex(report.committedTcb),
    launchTcb: hex(report.launchTcb),
    reportData: hex(report.reportData),
  };
}

function nsmClaims(document: NsmDocument): Claims {
  const has = (index: number): boolean => document.pcrs.has(index);
  return {
    moduleId: document.moduleId,
    timestamp: isoTime(document.timestampMs / 1000),
    digest: document.digest,
    ...(document.platform === 'nitro-enclave'
      ? { imageHash: [0, 1, 2].every(has) ? hex(nitroImageHash(document)) : null }
      : { imageHash: null, bootPcrDigest: BOOT_PCRS.every(has) ? hex(bootPcrDigest(document)) : null }),
    pcrs: Object.fromEntries([...document.pcrs].map(([index, value]) => [index, hex(value)])),
    userData: hexOrNull(document.userData),
    nonce: hexOrNull(document.nonce),
    publicKey: hexOrNull(document.publicKey),
  };
}

/** @param info that of the runtime view, if the caller has it */
export function attestationClaims(
  verified: VerifiedAttestation,
  info = appInfo(verified, { view: 'runtime' }),
): Claims {
  const { variant, tcbStatus, advisoryIds, validUntil, attestation } = verified;
  const events = attestation.stack.runtimeEvents.map(({ event, payload }) => `${event}=${hex(payload)}`);
  return {
    kind: 'attestation',
    teeVariant: variant,
    // The status that policies get for a NitroTPM does not come from AWS.
    tcbStatus: variant === 'dstack-aws-nitro-tpm' ? '' : tcbStatus,
    advisoryIds,
    validUntil: isoTime(validUntil),
    reportData: hex(verified.reportData),
    appInfo: signedAppInfo(verified, info),
    appInfoBootTime: signedAppInfo(verified, appInfo(verified, { view: 'boot-time' })),
    appEpoch: measuredAppEpoch(verified),
    ...(measuresEvents(verified) ? { runtimeEvents: events } : {}),
    ...(verified.platform.kind === 'sev-snp' ? { revocation: revocationOf(verified.platform.revocationChecked) } : {}),
    ...(verified.platform.kind === 'gcp-tdx' ? { gcpProject: verified.platform.tpm.gcpProject } : {}),
    launch: launchClaims(verified),
  };
}

/** ISO 8601 without fractions of a second. */
export function isoTime(unixSeconds: number): string {
  return new Date(Math.floor(unixSeconds) * 1000).toISOString().replace('.000', '');
}

function launchClaims({ platform }: VerifiedAttestation): Claims {
  switch (platform.kind) {
    case 'tdx':
    case 'gcp-tdx':
      return tdxClaims(platform.report);
    case 'sev-snp':
      return snpClaims(platform.report);
    case 'nitro-enclave':
    case 'aws-nitro-tpm':
      return nsmClaims(platform.document);
  }
}

/**
 * Identity and measurements in the spelling of the policy webhook, without the fields that follow from the host's VM
 * configuration. The hash of an enclave's image takes the place of both compose file and OS image.
 */
function signedAppInfo(verified: VerifiedAttestation, info: AppInfo): Claims {
  const mrAggregated = hex(info.mrAggregated);
  const mrSystem = hex(info.mrSystem);
  switch (verified.platform.kind) {
    case 'nitro-enclave':
      return { composeHash: mrSystem, osImageHash: mrSystem, deviceId: hex(info.deviceId), mrSystem, mrAggregated };
    case 'gcp-tdx':
      return { ...identityClaims(info), mrAggregated };
    case 'tdx':
    case 'sev-snp':
    case 'aws-nitro-tpm':
      return { ...identityClaims(info), mrSystem, mrAggregated };
  }
}

function identityClaims(info: AppInfo): Claims {
  return {
    appId: hex(info.appId),
    composeHash: hex(info.composeHash),
    instanceId: hex(info.instanceId),
    deviceId: hex(info.deviceId),
    keyProviderInfo: hex(info.keyProviderInfo),
    initScriptHashes: info.initScriptHashes === null ? null : info.initScriptHashes.map(hex),
  };
}

function tdxClaims(report: TdReport): Claims {
  const [rtmr0, rtmr1, rtmr2, rtmr3] = report.rtmrs;
  return {
    teeTcbSvn: hex(report.teeTcbSvn),
    mrSeam: hex(report.mrSeam),
    tdAttributes: hex(report.tdAttributes),
    xfam: hex(report.xfam),
    mrTd: hex(report.mrTd),
    mrConfigId: hex(report.mrConfigId),
    mrOwner: hex(report.mrOwner),
    mrOwnerConfig: hex(report.mrOwnerConfig),
    rtmr0: hex(rtmr0),
    rtmr1: hex(rtmr1),
    rtmr2: hex(rtmr2),
    rtmr3: hex(rtmr3),
    reportData: hex(report.reportData),
  };
}

function sgxClaims(report: SgxReport): Claims {
  return {
    cpuSvn: hex(report.cpuSvn),
    attributes: hex(report.attributes),
    mrEnclave: hex(report.mrEnclave),
    mrSigner: hex(report.mrSigner),
    isvProdId: report.isvProdId,
    isvSvn: report.isvSvn,
    reportData: hex(report.reportData),
  };
}

function hexOrNull(bytes: Uint8Array | null): string | null {
  return bytes === null ? null : hex(bytes);
}
