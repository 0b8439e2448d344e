// `POST /verify` of upstream's `dstack-verifier`: its request, its statuses and its fields.
import { voucherOf } from '../../attestation/verdict/image-basis.ts';
import { bytesOfText } from '../../attestation/forms/byte-text.ts';
import { looksLikeAttestation } from '../../attestation/wire/decode.ts';
import { decodeHex } from '../../http/prpc/hex.ts';
import { jsonFields, jsonText } from '../../http/rest/json-request.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import type { Judge } from '../judge.ts';
import { type UpstreamVerdict, upstreamVerdict } from '../upstream-verdict.ts';
import type { VerdictMetrics } from '../verdict-metrics.ts';

type Json = Readonly<Record<string, unknown>>;

const NOTHING_VERIFIED = {
  quote_verified: false,
  event_log_verified: false,
  os_image_hash_verified: false,
  acpi_tables_verified: false,
  os_image_is_dev: null,
  os_image_version: null,
  tee_variant: null,
  report_data: null,
  tcb_status: null,
  advisory_ids: [],
  key_provider: null,
  app_epoch: null,
  app_info: null,
};

/** @throws ServiceError INVALID_ARGUMENT for a body that is not JSON */
export async function upstreamVerify(
  sender: string,
  body: Uint8Array,
  judge: Judge,
  verdicts: VerdictMetrics,
): Promise<{ readonly status: number; readonly json: Json }> {
  const text = jsonText(body);
  jsonFields(text);
  try {
    const judged = await upstreamVerdict(sender, evidenceIn(readJson(text)), judge);
    verdicts.count({ ...judged.evidence, refusal: judged.refusal }, sender);
    return { status: 200, json: responseOf(judged) };
  } catch (error) {
    if (error instanceof FormatError)
      return { status: 422, json: { error: `the body ${error.message}`, code: 'INVALID_ARGUMENT' } };
    if (!(error instanceof VerifyInputError)) throw error;
    const reason = `Internal error: ${messageChain(error)}`;
    return { status: 200, json: { is_valid: false, details: NOTHING_VERIFIED, reason } };
  }
}

/**
 * Other fields are ignored, since callers pass on whole responses of the agent.
 * @throws FormatError for a field of the wrong type; VerifyInputError when one is missing
 */
function evidenceIn(request: unknown): Uint8Array {
  if (!isJsonObject(request)) throw new FormatError('is not an object');
  const text = (name: string): string => {
    const value = request[name] ?? '';
    if (typeof value !== 'string') throw new FormatError(`has a field ${name} that is not a string`);
    return value;
  };
  const bytes = (name: string): Uint8Array => {
    const asHex = decodeHex(text(name));
    // The agent's GET routes answer in base64.
    const value = asHex instanceof Uint8Array ? asHex : bytesOfText(text(name));
    if (value === null) throw new FormatError(`has a field ${name} that is neither hex nor base64`);
    return value;
  };
  const attestation = bytes('attestation');
  if (attestation.length > 0 && !looksLikeAttestation(attestation)) throw unreadable('Failed to decode attestation');
  if (attestation.length > 0) return attestation;
  const quote = bytes('quote');
  const log = { event_log: text('event_log'), vm_config: text('vm_config') };
  if (quote.length === 0) throw unreadable('Quote is required');
  if (log.event_log === '') throw unreadable('Event log is required');
  return Buffer.from(JSON.stringify({ quote: hex(quote), ...log }));
}

function unreadable(reason: string): VerifyInputError {
  return new VerifyInputError('INPUT_UNREADABLE', reason);
}

function responseOf({ evidence, refusal, image }: UpstreamVerdict): Json {
  const { appInfo = null, reportData = null } = evidence.confirmed ?? {};
  const why = refusal === null ? '' : messageChain(refusal);
  if (evidence.refusal !== null || appInfo === null || reportData === null)
    return { is_valid: false, details: NOTHING_VERIFIED, reason: `Quote verification failed: ${why}` };
  const { teeVariant, advisoryIds, revocation } = evidence.claims;
  // Upstream gives a NitroTPM this word, although AWS publishes no status and no verifier can set a minimum.
  const tcbStatus = teeVariant === 'dstack-aws-nitro-tpm' ? 'UpToDate' : evidence.claims.tcbStatus;
  const ofQuote = {
    ...NOTHING_VERIFIED,
    quote_verified: true,
    tee_variant: teeVariant,
    report_data: hex(reportData),
    tcb_status: tcbStatus || null,
    advisory_ids: advisoryIds,
    ...(revocation === undefined ? {} : { revocation_checked: revocation === 'not revoked' }),
    ...(evidence.checks.some(({ name }) => name === 'storage-encrypted') ? { storage_encrypted: false } : {}),
  };
  if (image === null) return { is_valid: false, details: ofQuote, reason: `OS image hash verification failed: ${why}` };
  const identity = IDENTITY.map(([name, key]) => [name, key, hex(appInfo[key])] as const);
  const details = {
    ...ofQuote,
    event_log_verified: true,
    os_image_hash_verified: true,
    // Upstream's response lacks this member, so it is added only where the line above claims less than elsewhere.
    ...(voucherOf(image.basis) === 'tee' ? {} : { os_image_vouched_by: 'vtpm' }),
    acpi_tables_verified: image.hasVerifiedAcpiTables,
    os_image_is_dev: image.files?.isForDevelopment ?? null,
    os_image_version: image.files?.version || null,
    key_provider: keyProviderOf(appInfo.keyProviderInfo),
    app_epoch: evidence.claims['appEpoch'] ?? null,
    app_info: {
      ...Object.fromEntries(identity.map(([name, , value]) => [name, value])),
      init_script_hashes: appInfo.initScriptHashes?.map(hex) ?? null,
    },
    boot_info: {
      teeVariant,
      ...Object.fromEntries(identity.map(([, key, value]) => [key, value])),
      tcbStatus,
      advisoryIds,
    },
  };
  return { is_valid: true, details, reason: null };
}

/** Names in `app_info` and in `boot_info`. */
const IDENTITY = [
  ['app_id', 'appId'],
  ['compose_hash', 'composeHash'],
  ['instance_id', 'instanceId'],
  ['device_id', 'deviceId'],
  ['mr_system', 'mrSystem'],
  ['mr_aggregated', 'mrAggregated'],
  ['os_image_hash', 'osImageHash'],
  ['key_provider_info', 'keyProviderInfo'],
] as const;

function keyProviderOf(measured: Uint8Array): Json | null {
  const provider = tryRead(() => readJson(measured));
  const { name, id } = isJsonObject(provider) ? provider : NOTHING;
  return typeof name === 'string' && typeof id === 'string' ? { name, id } : null;
}

const NOTHING: Json = {};
