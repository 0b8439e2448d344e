import { isUtf8 } from 'node:buffer';
import { tdxEventJson } from '../attestation/event-log/tdx-event-json.ts';
import type { Attestation } from '../attestation/evidence/attestation.ts';
import type { EvidenceOptions, EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { Recent } from '../lib/async/recent.ts';
import { tdReportOf } from '../attestation/tdx/quote.ts';
import { REPORT_DATA_LENGTH } from '../lib/crypto/report-data.ts';
import { hex } from '../lib/encoding/hex.ts';
import { utf8 } from '../lib/encoding/utf8.ts';
import type { AppInfo } from '../lib/x509/app-info-extension.ts';
import type { AppCompose } from './app-compose.ts';
import { ownRequester } from './requester.ts';
import { ownAppInfo } from './own-app-info.ts';

/** Source data of Info, in both generations (notes/guest-agent.md section 6.5, notes/guest-api-v1.md section 9). */
export interface InstanceInfo {
  readonly app: AppInfo;
  readonly appName: string;
  /** The compose file, verbatim, and its SHA-256. */
  readonly appCompose: string;
  readonly composeHash: Uint8Array;
  /** PEM chain; "" until it was issued. */
  readonly appCert: string;
  /** Pretty-printed JSON text. */
  readonly tcbInfo: string;
  /** "" when the evidence holds no UTF-8 text. */
  readonly keyProviderInfo: string;
  readonly vmConfig: string;
  readonly cloudVendor: string;
  readonly cloudProduct: string;
}

/** How long the part of Info that comes from evidence is reused: without a new event it does not change. */
const MAX_AGE_MS = 10 * 60 * 1000;

export interface InfoOptions extends Pick<InstanceInfo, 'vmConfig' | 'cloudVendor' | 'cloudProduct'> {
  readonly evidence: EvidenceSource;
  readonly compose: Pick<AppCompose, 'name' | 'text' | 'hash'>;
  readonly appCert: () => string;
  /** Milliseconds, monotonic. */
  readonly now: () => number;
  /** Grows with every measured event. */
  readonly generation: () => number;
}

/**
 * Describes the instance from its own evidence. New evidence is made only after an event or ten minutes: a TDX
 * quote takes about a second, and callers poll Info.
 */
export function createInfo(
  options: InfoOptions,
  call: EvidenceOptions = { requester: ownRequester('info') },
): () => Promise<InstanceInfo> {
  const { evidence, compose, now, generation } = options;
  const measured = new Recent(() => measure(evidence, compose.text, call), { maxAgeMs: MAX_AGE_MS, now, generation });
  return async () => {
    const { app, tcbInfo } = await measured.get();
    return {
      app,
      tcbInfo,
      appName: compose.name,
      appCompose: compose.text,
      composeHash: compose.hash,
      appCert: options.appCert(),
      keyProviderInfo: isUtf8(app.keyProviderInfo) ? utf8.decode(app.keyProviderInfo) : '',
      vmConfig: options.vmConfig,
      cloudVendor: options.cloudVendor,
      cloudProduct: options.cloudProduct,
    };
  };
}

/** The public view: with `public_tcbinfo = false`, neither measurements nor configuration. */
export function publicInfo(info: InstanceInfo, publicTcbinfo: boolean): InstanceInfo {
  return publicTcbinfo ? info : { ...info, tcbInfo: '', vmConfig: '' };
}

/** The public view of the newer guest API, which then hides compose file and key provider as well. */
export function publicInfoV1(info: InstanceInfo, publicTcbinfo: boolean): InstanceInfo {
  return publicTcbinfo ? info : { ...publicInfo(info, false), appCompose: '', keyProviderInfo: '' };
}

async function measure(
  evidence: EvidenceSource,
  composeText: string,
  call: EvidenceOptions,
): Promise<{ readonly app: AppInfo; readonly tcbInfo: string }> {
  const attestation = await evidence.attest(new Uint8Array(REPORT_DATA_LENGTH), call);
  const app = ownAppInfo(attestation);
  return { app, tcbInfo: formatTcbInfo(attestation, app, composeText, evidence.development) };
}

/**
 * Has the key order and indentation of the existing agent. Registers are "" without TDX: published clients refuse null,
 * which that agent writes. `development` is an addition of this project, present only when true.
 */
function formatTcbInfo({ platform }: Attestation, app: AppInfo, composeText: string, development: boolean): string {
  const tdx = platform.kind === 'tdx' || platform.kind === 'gcp-tdx' ? platform : null;
  const report = tdx === null ? null : tdReportOf(tdx.quote);
  const rtmr = (index: 0 | 1 | 2 | 3): string => (report === null ? '' : hex(report.rtmrs[index]));
  const document = {
    mrtd: report === null ? '' : hex(report.mrTd),
    rtmr0: rtmr(0),
    rtmr1: rtmr(1),
    rtmr2: rtmr(2),
    rtmr3: rtmr(3),
    mr_aggregated: hex(app.mrAggregated),
    os_image_hash: hex(app.osImageHash),
    compose_hash: hex(app.composeHash),
    device_id: hex(app.deviceId),
    event_log: (tdx?.eventLog ?? []).map(tdxEventJson),
    app_compose: composeText,
    ...(development ? { development: true } : {}),
  };
  return JSON.stringify(document, null, 2);
}
