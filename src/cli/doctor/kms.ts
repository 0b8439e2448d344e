import { hex } from '../../lib/encoding/hex.ts';
import { isJsonObject, JsonFields } from '../../lib/encoding/json-fields.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { tryRead } from '../../lib/errors/format-error.ts';
import { KmsClientError } from '../../lib/errors/kms-client-error.ts';
import { evidenceInCertificate } from '../../attestation/ra-tls/sent-evidence.ts';
import { prpcUrl } from '../../client/provision.ts';
import { requestOver } from '../../http/client/unpooled.ts';
import {
  checkKmsUsage,
  checkRootPin,
  onlyRoot,
  refuseTemporaryCa,
  successorOfPin,
} from '../../client/kms-server-trust.ts';
import { raTlsConnect } from '../../client/ra-tls-connect.ts';
import { destinationOf } from '../../http/client/transport.ts';
import { PATIENCE_MS } from '../kms/check/trial.ts';
import { SPEAKS_NO_TLS, speaksNoTls } from '../no-tls.ts';
import { isOfCollateral } from './collateral.ts';
import { codeOf, failure, type Finding, notChecked } from './finding.ts';
import type { Judged, JudgingContext } from './verifier.ts';
import type { KmsMethod, ResponseOf } from '../../client/messages.ts';

const MAX_ANSWER = 1024 * 1024;
const MAX_REASON = 300;
/** The host writes the list. */
const MAX_REPLICAS = 16;

const REACH_IT = 'Check its address, the network and the proxy, and that the KMS runs and has been bootstrapped.';

const ASK_STATUS = 'On that KMS, `dstack kms status --config <its configuration>` names the check that fails.';

/** The KMS blames itself, so its address is right. */
class KmsRefusal extends KmsClientError {}

export interface KmsContext extends JudgingContext {
  /** SubjectPublicKeyInfo that the root must have, or have been rotated from; null for any. */
  readonly pin: Uint8Array | null;
  readonly timeoutMs: number;
}

/** Tries each replica as an agent does before it asks for keys, and stops there. */
export async function tryKms(context: KmsContext): Promise<readonly Judged[]> {
  const urls = [...new Set(context.settings.kmsUrls)];
  const skipped = (says: string): Judged => ({ finding: notChecked('KMS', says) });
  if (urls.length === 0) return [skipped('nothing here names one as the source of keys; give --kms-url')];
  const tried = await Promise.all(urls.slice(0, MAX_REPLICAS).map((url) => tryReplica(url, context)));
  const oneServes = tried.some(({ error, finding }) => error === undefined && finding.status !== 'failed');
  // The agent goes on to the next replica, so one that is down is no outage.
  const isSpare = ({ code }: Finding): boolean => oneServes && (code === 'KMS_UNREACHABLE' || code === 'KMS_NOT_READY');
  return [
    ...tried.map((one): Judged =>
      isSpare(one.finding) ? { ...one, finding: { ...one.finding, status: 'warning' } } : one,
    ),
    ...(urls.length > MAX_REPLICAS ? [skipped(`${urls.length - MAX_REPLICAS} more replicas`)] : []),
  ];
}

async function tryReplica(text: string, context: KmsContext): Promise<Judged> {
  const { settings, verifier, pin } = context;
  const { acceptedTcbStatuses, acceptedAdvisoryIds, provisioning } = settings.config.core;
  const url = URL.parse(text);
  const name = url?.protocol === 'https:' ? url.origin : 'an address';
  let remedy = REACH_IT;
  try {
    if (url?.protocol !== 'https:') throw new KmsClientError('KMS_UNREACHABLE', 'it is not an https URL');
    const answer = await askForRoot(url, context);
    const rootPem = onlyRoot(answer.string('ca_cert'));
    remedy =
      "This is not the pinned KMS. Correct the address, or get the pin (ca_pubkey) from the KMS's operator, never from the host.";
    refuseTemporaryCa(pin, answer.string('temp_ca_cert'));
    const root = checkRootPin(rootPem, successorOfPin(pin, answer));
    remedy = 'Use the host name that the KMS was bootstrapped with, and let no proxy end TLS in front of it.';
    const certificate = await certificateUnder(rootPem, url, context);
    remedy =
      "Tell the KMS's operator: agents refuse a KMS whose evidence is missing, not genuine or of outdated firmware.";
    const isUnattested = evidenceInCertificate(certificate, null) === null;
    if (isUnattested && !provisioning.insecureAllowUnattestedKms)
      throw new KmsClientError('KMS_NOT_TRUSTED', 'its certificate has no evidence');
    const verdict = isUnattested
      ? null
      : await verifier.judge(certificate, { tcb: { acceptedTcbStatuses, acceptedAdvisoryIds } });
    if (verdict?.refusal) throw verdict.refusal;
    const isReady = await askIfReady(rootPem, url, context);
    if (isReady === false) return { finding: notReady(`${name} says that it is not ready`), verdict };
    const says = [
      `${name} has ${rootText(root, context)}`,
      isUnattested ? 'and no evidence;' : 'and valid evidence;',
      ...(isReady === null ? ['it does not tell whether it is ready, and'] : []),
      'its policy was not asked',
    ].join(' ');
    return { finding: { subject: 'KMS', status: pin === null || isUnattested ? 'warning' : 'ok', says }, verdict };
  } catch (error) {
    if (isOfCollateral(error)) {
      const says = `${name} answers, but its evidence cannot be verified without collateral`;
      return { finding: { subject: 'KMS', status: 'not checked', says }, error };
    }
    const says = `${name}: ${speaksNoTls(error) ? SPEAKS_NO_TLS : messageChain(error)}`;
    if (error instanceof KmsRefusal) return { finding: notReady(says), error };
    return { finding: failure('KMS', error, remedyAtAnyStep(error) ?? remedy, says), error };
  }
}

function rootText(root: Uint8Array, { settings, pin }: KmsContext): string {
  if (settings.pin !== null) return 'the pinned root';
  const which = pin === null ? `a root ending in ${hex(root).slice(-16)}` : 'the root that the agent reports';
  return `${which}, which nothing here pins,`;
}

function notReady(says: string): Finding {
  return { subject: 'KMS', status: 'failed', says, code: 'KMS_NOT_READY', remedy: ASK_STATUS };
}

/** null for a KMS that does not tell: that of upstream dstack has no `/ready`. */
async function askIfReady(rootPem: string, url: URL, context: KmsContext): Promise<boolean | null> {
  const target = connection(url, context);
  const { socket } = await raTlsConnect({ ...target, trust: { rootPem, check: async () => null } });
  const request = { body: null, headers: {}, maxBytes: MAX_ANSWER, signal: target.signal };
  const response = await requestOver(socket, new URL('/ready', url), request).catch(() => null);
  socket.destroy();
  if (response?.status === 200) return true;
  return response?.status === 503 ? false : null;
}

function remedyAtAnyStep(error: unknown): string | null {
  if (speaksNoTls(error))
    return "Check the port. If it is right, have the KMS's operator finish its setup: see docs/guides/run-a-kms.md.";
  const code = codeOf(error);
  if (code === 'KMS_UNREACHABLE' || code === 'KMS_ANSWER_INVALID') return REACH_IT;
  const ofTls: unknown = error instanceof Error ? Reflect.get(Object(error.cause), 'code') : null;
  if (ofTls === 'CERT_HAS_EXPIRED' || ofTls === 'CERT_NOT_YET_VALID')
    return "Its certificate is not valid at this machine's time. Correct whichever clock is wrong, and restart the KMS.";
  return code === 'ISSUER_UNKNOWN'
    ? 'If its hardware is simulated, name that root with --root. Otherwise distrust this KMS.'
    : null;
}

function connection(url: URL, { settings, pin, timeoutMs }: KmsContext) {
  const { host, port } = destinationOf(url);
  const limits = { connectTimeoutMs: Math.min(PATIENCE_MS, timeoutMs), signal: AbortSignal.timeout(timeoutMs) };
  return { host, port, askedRoot: pin, client: null, openTransport: settings.route, ...limits };
}

/** The answer of GetTempCaCert, which is public, over a connection that nothing vouches for yet. */
async function askForRoot(url: URL, context: KmsContext): Promise<ResponseOf<'GetTempCaCert'>> {
  const method: KmsMethod = 'GetTempCaCert';
  const target = connection(url, context);
  const { socket } = await raTlsConnect({ ...target, trust: { rootPem: null, check: async () => null } });
  try {
    const asked = new URL(`${prpcUrl(url.origin + url.pathname)}/${method}?json`);
    const request = {
      body: '{}',
      headers: { 'content-type': 'application/json' },
      maxBytes: MAX_ANSWER,
      signal: target.signal,
    };
    const { status, body, date } = await requestOver(socket, asked, request).catch((cause: unknown) => {
      throw new KmsClientError('KMS_UNREACHABLE', 'it gives no answer', { cause });
    });
    context.witnesses.addHeader(url.host, { date });
    if (status !== 200) throw unwanted(status, body);
    const invalid = (detail: string): Error => new KmsClientError('KMS_ANSWER_INVALID', detail);
    return new JsonFields(
      tryRead(() => readJson(body)),
      method,
      invalid,
    );
  } finally {
    socket.destroy();
  }
}

function unwanted(status: number, body: Uint8Array): KmsClientError {
  const code = status === 429 || status >= 500 ? 'KMS_UNREACHABLE' : 'KMS_ANSWER_INVALID';
  const says = `it answers with status ${status}`;
  const json = tryRead(() => readJson(body));
  if (!isJsonObject(json) || typeof json['error'] !== 'string') return new KmsClientError(code, says);
  // Nothing vouches for this text, and it goes to a terminal.
  const reason = json['error'].slice(0, MAX_REASON).replaceAll(/\p{C}/gu, ' ');
  // The call needs no credentials, so UNAUTHORIZED is about the KMS's own platform.
  const isOwnFault = status === 503 || json['code'] === 'INTERNAL_ERROR' || json['code'] === 'UNAUTHORIZED';
  return new (isOwnFault ? KmsRefusal : KmsClientError)(code, `${says}: ${reason}`);
}

/** The server's certificate, once TLS has shown that it is a KMS's, for this host name and under this root. */
async function certificateUnder(rootPem: string, url: URL, context: KmsContext): Promise<Uint8Array> {
  const trust = { rootPem, check: async (der: Uint8Array) => (checkKmsUsage(der), null) };
  const { socket } = await raTlsConnect({ ...connection(url, context), trust });
  const { raw } = socket.getPeerCertificate();
  socket.destroy();
  return raw;
}
