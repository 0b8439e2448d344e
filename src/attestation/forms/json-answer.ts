import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { orNull } from '../../lib/errors/base.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { badField, bytesIn, type Fields, jsonTextIn, listIn, objectIn, textIn } from './answer-fields.ts';
import { evidenceInPem } from './certificate.ts';
import { type Evidence, evidenceKind } from './evidence.ts';
import { nestedEvidence } from './nested-evidence.ts';
import { attestationAround, providerFields } from './providers.ts';
import { withRootKeys } from './root-keys.ts';
import { MAX_ERROR_TEXT, noEvidence } from './unwrap.ts';

/**
 * The evidence in a service's JSON answer, by the names its fields have in the prpc dialect or in proto3 JSON. A
 * versioned attestation says more than a quote beside it, so it comes first.
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function evidenceInAnswer(answer: unknown): Evidence {
  try {
    return evidenceInFields(answer);
  } catch (error) {
    if (!(error instanceof VerifyInputError)) throw error;
    const places = nestedEvidence(answer);
    if (places[0] === undefined) throw error;
    const advice = `Evidence is at ${places.map(({ path }) => path).join(', ')}: verify one at a time, cut out with jq '${places[0].filter}'`;
    throw new VerifyInputError('INPUT_UNREADABLE', `${error.message}. ${advice}`, { cause: error.cause });
  }
}

function evidenceInFields(answer: unknown): Evidence {
  if (!isJsonObject(answer)) throw noEvidence('it is JSON, but no answer');
  const inMeta = bootstrapIn(answer);
  if (inMeta !== null) return inMeta;
  const found =
    attestationIn(answer) ??
    quoteIn(answer, 'intel_quote') ??
    certificateIn(answer) ??
    documentIn(answer) ??
    quoteIn(answer, 'quote') ??
    quoteIn(providerFields(answer) ?? {}, 'quote');
  if (found !== null) return withRootKeys(found, answer);
  throw new VerifyInputError('INPUT_UNREADABLE', whyNone(answer));
}

/** Attest, GET /attestation, Bootstrap, GetSessionEvidence; GetQuote where there is no quote. */
function attestationIn(answer: Fields): Evidence | null {
  const bytes = bytesIn(answer, 'attestation');
  return bytes === null ? null : recognised(bytes, 'attestation');
}

/** GetTlsKey, Tappd.DeriveKey; Info. */
function certificateIn(answer: Fields): Evidence | null {
  const chain = listIn(answer, 'certificate_chain');
  if (!chain.every((pem) => typeof pem === 'string')) throw badField('certificate_chain', 'is not an array of strings');
  if (chain.length > 0) return evidenceInPem(chain.join('\n'));
  const own = textIn(answer, 'app_cert');
  return own === '' ? null : evidenceInPem(own);
}

/** GetAttestation, GET /attestation. */
function documentIn(answer: Fields): Evidence | null {
  const bytes = bytesIn(answer, 'document');
  return bytes === null ? null : recognised(bytes, 'document');
}

/**
 * GetQuote, GET /attestation, Tappd.TdxQuote; services that add the answer of Info as `info`, or only its `tcb_info`.
 * Without the event log the application is not known. The log is replayed against the quote, wherever it comes from.
 */
function quoteIn(answer: Fields, field: 'quote' | 'intel_quote'): Evidence | null {
  const bytes = bytesIn(answer, field);
  if (bytes === null) return null;
  // Beside `quote`, an application may use the name for anything.
  const hasInfo = field === 'intel_quote' || isJsonObject(answer['info']);
  const info = (hasInfo ? objectIn(answer, 'info') : null) ?? {};
  const eventLog =
    jsonTextIn(answer, 'event_log', 'array') ||
    jsonTextIn(
      objectIn(info, 'tcb_info') ?? orNull(VerifyInputError, () => objectIn(answer, 'tcb_info')) ?? {},
      'event_log',
      'array',
    );
  const vmConfig = jsonTextIn(answer, 'vm_config', 'object') || jsonTextIn(info, 'vm_config', 'object');
  const evidence = recognised(bytes, field);
  const whole = evidence.kind === 'quote' && vmConfig === '' ? attestationAround(bytes) : null;
  if (eventLog === '') return whole === null ? evidence : recognised(whole.bytes, field);
  return { ...evidence, log: { eventLog, vmConfig: whole?.config ?? vmConfig } };
}

/** GetMeta repeats the answer of Bootstrap, whose evidence must be over the keys that the KMS names now. */
function bootstrapIn(answer: Fields): Evidence | null {
  const inner = objectIn(answer, 'bootstrap_info');
  if (inner === null) return null;
  const evidence = attestationIn(inner);
  return evidence === null ? null : withRootKeys(evidence, inner, answer);
}

function recognised(bytes: Uint8Array, field: string): Evidence {
  const kind = evidenceKind(bytes);
  if (kind === null) throw badField(field, 'is no evidence');
  return { kind, bytes, log: null, binding: null };
}

function whyNone(answer: Fields): string {
  const error = answer['error'] ?? '';
  const refusal = typeof error === 'string' ? error : JSON.stringify(error);
  if (refusal !== '') return `the answer is a refusal: ${refusal.slice(0, MAX_ERROR_TEXT)}`;
  if ('mr_aggregated' in answer || 'mrAggregated' in answer)
    return 'the answer only says what the machine claims to be and has no evidence; Bootstrap, Attest and GET /attestation give some';
  if (nestedEvidence(answer).length > 0) return 'the answer is not that of one machine';
  return 'there is no evidence in this JSON: neither attestation, quote, document nor certificate_chain';
}
