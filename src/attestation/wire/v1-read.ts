import { REPORT_DATA_LENGTH } from '../../lib/crypto/report-data.ts';
import { MsgpackError, MsgpackReader } from '../../lib/encoding/msgpack.ts';
import {
  bytes,
  type FieldSpec,
  listOf,
  nullableText,
  optional,
  position,
  readStruct,
  required,
  structOf,
  type StructOf,
  text,
  u32,
} from '../../lib/encoding/msgpack-struct.ts';
import {
  type Attestation,
  type PlatformEvidence,
  type StackEvidence,
  TPM_PLATFORMS,
  type TpmQuote,
} from '../evidence/attestation.ts';
import { MAX_CERTIFICATES, MAX_EVENTS, MAX_PCR_VALUES } from './limits.ts';
import { malformed } from './malformed.ts';

const eventVersion: FieldSpec<1 | 2>['read'] = (reader, what) => {
  const version = reader.uint(what, 0xffff_ffff);
  return version === 1 || version === 2 ? version : malformed(`${what} ${version} is unknown`);
};

const TDX_EVENT = {
  imr: required(u32),
  event_type: required(u32),
  digest: optional(bytes, new Uint8Array()),
  event: required(text),
  event_payload: required(bytes),
  version: optional<1 | 2>(eventVersion, 1),
  preimage: optional<string | null>(nullableText, null),
};

const RUNTIME_EVENT = { event: required(text), payload: required(bytes), version: optional<1 | 2>(eventVersion, 1) };

const tpmPlatform: FieldSpec<TpmQuote['platform']>['read'] = (reader, what) => {
  const name = reader.text(what);
  return TPM_PLATFORMS.find((known) => known === name) ?? malformed(`${what} is unknown`);
};

const TPM_QUOTE = {
  message: required(bytes),
  signature: required(bytes),
  pcr_values: required(
    listOf(structOf({ index: required(u32), algorithm: required(text), value: required(bytes) }), MAX_PCR_VALUES),
  ),
  ak_cert: required(bytes),
  platform: required(tpmPlatform),
  event_log: required(listOf(structOf({ pcr_index: required(u32), digest: required(bytes) }), MAX_EVENTS)),
};

const TDX = { quote: required(bytes), event_log: required(listOf(structOf(TDX_EVENT), MAX_EVENTS)) };
const GCP_TDX = { ...TDX, tpm_quote: required(structOf(TPM_QUOTE)) };
const SEV_SNP = {
  report: required(bytes),
  cert_chain: required(listOf(bytes, MAX_CERTIFICATES)),
  mr_config: required(text),
};

const reportData: FieldSpec<Uint8Array>['read'] = (reader, what) => {
  const value = reader.bytes(what);
  return value.length === REPORT_DATA_LENGTH
    ? value
    : malformed(`${what} has ${value.length} bytes, not ${REPORT_DATA_LENGTH}`);
};
const STACK = {
  report_data: required(reportData),
  runtime_events: required(listOf(structOf(RUNTIME_EVENT), MAX_EVENTS)),
  config: required(text),
};
const POD_STACK = { ...STACK, report_data_payload: required(text) };

const version: FieldSpec<number>['read'] = (reader, what) => {
  const value = reader.uint(what, 0xffff_ffff);
  return value === 1 ? value : malformed(`${what} ${value} is unknown`);
};
/** `data` is stored as an offset and read after `kind`, whichever comes first. */
const TAGGED = { kind: required(text), data: required(position) };
const TOP = { version: required(version), platform: required(position), stack: required(position) };

/**
 * Decodes the V1 (MessagePack) form, with the limits of `limits.ts` and of the reader.
 * @throws VerificationError ATTESTATION_MALFORMED naming the field
 */
export function decodeV1(input: Uint8Array): Attestation {
  const reader = new MsgpackReader(input);
  try {
    if (reader.isArray()) malformed('attestation is not a map');
    const top = readStruct(reader, 'attestation', TOP);
    reader.end();
    return { wire: 'v1', platform: readPlatform(reader, top.platform), stack: readStack(reader, top.stack) };
  } catch (error) {
    // Replaces the reader's error: as a cause it would repeat its text in answers.
    if (error instanceof MsgpackError) malformed(error.message, { cause: error.cause });
    throw error;
  }
}

/** Reads `kind` at offset `at` and moves the reader to `data`. */
function readKind(reader: MsgpackReader, at: number, what: string): string {
  reader.seek(at);
  const { kind, data } = readStruct(reader, what, TAGGED);
  reader.seek(data);
  return kind;
}

function readPlatform(reader: MsgpackReader, at: number): PlatformEvidence {
  const kind = readKind(reader, at, 'platform');
  switch (kind) {
    case 'tdx': {
      const data = readStruct(reader, kind, TDX);
      return { kind, quote: data.quote, eventLog: data.event_log.map(tdxEvent) };
    }
    case 'gcp-tdx': {
      const data = readStruct(reader, kind, GCP_TDX);
      return { kind, quote: data.quote, eventLog: data.event_log.map(tdxEvent), tpmQuote: tpmQuote(data.tpm_quote) };
    }
    case 'nitro-enclave':
      return { kind, nsmQuote: readStruct(reader, kind, { nsm_quote: required(bytes) }).nsm_quote };
    case 'aws-nitro-tpm':
      return { kind, attestationDoc: readStruct(reader, kind, { attestation_doc: required(bytes) }).attestation_doc };
    case 'sev-snp': {
      const data = readStruct(reader, kind, SEV_SNP);
      return { kind, report: data.report, certChain: data.cert_chain, mrConfig: data.mr_config };
    }
    default:
      return malformed('platform.kind is unknown');
  }
}

function readStack(reader: MsgpackReader, at: number): StackEvidence {
  const kind = readKind(reader, at, 'stack');
  if (kind !== 'dstack' && kind !== 'dstack-pod') return malformed('stack.kind is unknown');
  const data =
    kind === 'dstack'
      ? { ...readStruct(reader, kind, STACK), report_data_payload: null }
      : readStruct(reader, kind, POD_STACK);
  return {
    kind,
    reportData: data.report_data,
    runtimeEvents: data.runtime_events,
    config: data.config,
    reportDataPayload: data.report_data_payload,
  };
}

function tdxEvent(event: StructOf<typeof TDX_EVENT>) {
  return {
    imr: event.imr,
    eventType: event.event_type,
    digest: event.digest,
    event: event.event,
    eventPayload: event.event_payload,
    version: event.version,
    preimage: event.preimage,
  };
}

function tpmQuote(quote: StructOf<typeof TPM_QUOTE>): TpmQuote {
  return {
    message: quote.message,
    signature: quote.signature,
    pcrValues: quote.pcr_values,
    akCert: quote.ak_cert,
    platform: quote.platform,
    eventLog: quote.event_log.map((event) => ({ pcrIndex: event.pcr_index, digest: event.digest })),
  };
}
