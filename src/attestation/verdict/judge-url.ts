import { hex } from '../../lib/encoding/hex.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { retryAfterMs } from '../../lib/encoding/retry-after.ts';
import { isError, messageChain, orNull } from '../../lib/errors/base.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { MAX_INPUT_BYTES, readEvidence } from '../forms/read-evidence.ts';
import { siteIn } from '../forms/site.ts';
import { jsonIn } from '../forms/unwrap.ts';
import { boundedBody, type Fetch } from '../public-services.ts';
import { newChallenge, newSiteChallenge } from './challenge.ts';
import { checkOf } from './check.ts';
import { findIngress, type Ingress } from './ingress.ts';
import { type DetailedVerdict, judgeAnswer, type Origin } from './judge-answer.ts';
import { type AnswerOptions, readRequest } from './request.ts';
import type { SecondAnswer } from './server-key.ts';

/** Milliseconds to wait for evidence. A guest agent answers within 30 seconds, if only with the reason why it has none. */
export const ANSWER_MS = 35_000;
/** HTTP statuses of a machine without GPUs. */
export const NO_GPUS: readonly number[] = [400, 501];
const MAX_REFUSAL = 300;

export interface UrlResponse {
  readonly status: number;
  readonly body: Uint8Array;
  readonly retryAfterMs?: number;
  /** Certificate of the TLS server, DER; null over plain HTTP, and where the client does not show it. */
  readonly certificate: Uint8Array | null;
}

/** Port: one request, within `ANSWER_MS` and `maxBytes`, that follows no redirect and resumes no TLS session. It should keep its connection for the next one. */
export type Get = (url: URL, maxBytes: number) => Promise<UrlResponse>;

/**
 * Requests `GET /attestation` with a challenge of its own, and judges the response. A server without that page, such as a
 * KMS, may have evidence in its certificate instead, or in the folder of dstack-ingress.
 * @param isAtPresent judges when the response comes, not at `options.at`. A Nitro Enclave dates its evidence
 * @throws VerifyInputError as `judgeAnswer`, and UNAVAILABLE when the server gives no evidence; errors of `get`
 */
export async function judgeUrl(
  address: string,
  get: Get,
  options: AnswerOptions,
  isAtPresent = false,
): Promise<DetailedVerdict> {
  const { expected } = readRequest(options);
  if (expected.challenge !== null || expected.reportData !== null || (options.gpus ?? options.serverCertificate))
    throw new VerifyInputError('USAGE', 'a server is sent a new challenge: give neither a challenge nor report data');
  const hasGpus = expected.gpus !== null;
  const ask = async (challenge: Uint8Array, withGpus = false): Promise<Exchange> => {
    const url = attestationUrl(address, challenge, withGpus);
    return { ...(await getWhenFree(url, MAX_INPUT_BYTES, get)), url, challenge };
  };
  const current = (): AnswerOptions => (isAtPresent ? { ...options, at: new Date() } : options);
  const judge = (exchange: Exchange, more: Origin = {}): Promise<DetailedVerdict> => {
    const askForIngress = (): Promise<Ingress | null> =>
      findIngress(ingressFolderOf(exchange.url), (url, maxBytes) => getWhenFree(url, maxBytes, get));
    return judgeExchange(exchange, current(), { ...more, askForIngress }).catch(async (error: unknown) => {
      const ingress = mayBeIngress(exchange, error) ? await askForIngress() : null;
      if (ingress === null) throw error;
      return judgeIngress(ingress, exchange.url, current());
    });
  };

  if (hasGpus) {
    const first = await ask(newChallenge(), true);
    const askForStatement = async (): Promise<SecondAnswer | null> => statementOf(await ask(newSiteChallenge()));
    return judge(NO_GPUS.includes(first.status) ? await ask(first.challenge) : first, { askForStatement });
  }
  const first = await ask(newSiteChallenge());
  const judged = OTHER_LENGTH.includes(first.status) ? null : await judge(first);
  return judged === null || hasLostStatement(first, judged) ? judge(await ask(newChallenge())) : judged;
}

interface Exchange extends UrlResponse {
  readonly url: URL;
  readonly challenge: Uint8Array;
}

/** An application that takes only challenges of 32 bytes refuses others by itself, through its framework, or by failing. */
const OTHER_LENGTH = [400, 422, 500];

/** An application may pass on only the evidence from its agent's port. */
function hasLostStatement({ status, body }: Exchange, { verdict }: DetailedVerdict): boolean {
  const isOther = checkOf(verdict.checks, 'report-data').refusal?.code === 'REPORT_DATA_MISMATCH';
  return status === 200 && isOther && siteIn(jsonIn(body)) === null;
}

function statementOf(exchange: Exchange): SecondAnswer | null {
  const { status, url, certificate } = exchange;
  if (certificate === null || OTHER_LENGTH.includes(status)) return null;
  if (status === 200) return { ...exchange, certificate };
  throw new VerifyInputError('UNAVAILABLE', `${url.origin}${url.pathname} gives no evidence: ${refusalOf(exchange)}`);
}

const INGRESS_FOLDER = /\/evidences\/?$/;

function ingressFolderOf(page: URL): URL {
  const folder = new URL(page);
  folder.pathname = INGRESS_FOLDER.test(page.pathname) ? page.pathname.replace(/\/?$/, '/') : '/evidences/';
  return folder;
}

/**
 * The application behind an ingress may answer an unknown path in any way. But one that is busy or failing may have better
 * evidence later, and without a certificate nothing ties old evidence to this server.
 */
function mayBeIngress({ url, status, body, certificate }: Exchange, error: unknown): boolean {
  if (!(error instanceof VerifyInputError) || error.code === 'USAGE') return false;
  if (status === 200 && orNull(VerifyInputError, () => readEvidence(body)) !== null) return false;
  if (INGRESS_FOLDER.test(url.pathname)) return true;
  return url.pathname === '/attestation' && certificate !== null && status < 500 && status !== 429;
}

function judgeIngress(ingress: Ingress, page: URL, options: AnswerOptions): Promise<DetailedVerdict> {
  const { folder, evidence, evidenceName } = ingress;
  const withoutChallenge = `this is the evidence at ${folder}, made earlier: the machine may run other code by now`;
  const origin = { ...originOf(page), ingress, withoutChallenge };
  return judgeAnswer(evidence.body, withCertificate(options, evidence), origin).catch((cause: unknown) => {
    if (!(cause instanceof VerifyInputError) || cause.code !== 'INPUT_UNREADABLE') throw cause;
    throw new VerifyInputError(cause.code, `cannot use ${folder}${evidenceName}`, { cause });
  });
}

function withCertificate(options: AnswerOptions, { certificate }: UrlResponse): AnswerOptions {
  return certificate === null ? options : { ...options, serverCertificate: certificate };
}

export function originOf({ protocol, hostname }: URL): Origin {
  const overHttp = LOOPBACK.test(hostname) ? 'loopback HTTP' : 'HTTP';
  return { takesUnboundGpus: false, withoutCertificate: protocol === 'http:' ? overHttp : 'fetch' };
}

/** `URL` has brought every other spelling of these addresses into this form. */
const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\])$/;

async function judgeExchange(response: Exchange, options: AnswerOptions, more: Origin): Promise<DetailedVerdict> {
  const { status, body, certificate, url, challenge } = response;
  const page = url.origin + url.pathname;
  const [seen, origin] = [withCertificate(options, response), originOf(url)];
  if (status === 200)
    return judgeAnswer(body, { ...seen, expected: { ...options.expected, challenge } }, { ...origin, ...more }).catch(
      (cause: unknown) => {
        if (!(cause instanceof VerifyInputError) || cause.code !== 'INPUT_UNREADABLE' || page.endsWith('/attestation'))
          throw cause;
        throw new VerifyInputError(cause.code, `${page} has a path, so /attestation was not added to it`, { cause });
      },
    );
  const refusal = `${page} gives no evidence: ${refusalOf(response)}`;
  const isUsualPage = page.endsWith('/attestation');
  if (status !== 404 && (isUsualPage || !WRONG_PAGE.includes(status)))
    throw new VerifyInputError('UNAVAILABLE', refusal);
  const step = isUsualPage ? ASK_AGENT : `Give ${url.origin} without a path`;
  if (status !== 404 || certificate === null)
    throw new VerifyInputError('UNAVAILABLE', `${refusal.replace(/\.$/, '')}. ${step}`);
  const withoutChallenge = `${page} answers 404: this is the evidence in the server's certificate, made earlier`;
  return judgeAnswer(certificate, seen, { ...origin, withoutChallenge }).catch((cause: unknown) => {
    if (!(cause instanceof VerifyInputError)) throw cause;
    const advice = cause.code === 'INPUT_UNREADABLE' ? `${step}. ` : '';
    throw new VerifyInputError(cause.code, `${page} answers 404. ${advice}The server's certificate was tried`, {
      cause,
    });
  });
}

/** An application's other routes refuse a request for evidence with these statuses. */
const WRONG_PAGE = [400, 401, 403, 405];
const ASK_AGENT =
  'If the application does not serve /attestation, give the address of its guest agent, usually on port 8090';

/** The address of an application stands for its page. @throws VerifyInputError USAGE */
export function attestationUrl(address: string, challenge: Uint8Array, withGpus: boolean): URL {
  if (!isUrl(address) || !URL.canParse(address))
    throw new VerifyInputError('USAGE', `${address} is not a URL that begins with https:// or http://`);
  const url = new URL(address);
  url.pathname = url.pathname.replace(/^\/+$|\/+attestation\/*$/, '/attestation');
  url.searchParams.set('challenge', hex(challenge));
  if (withGpus) url.searchParams.set('gpus', 'true');
  return url;
}

export function isUrl(text: string): boolean {
  return /^https?:\/\//i.test(text);
}

/** Waits out a rate limit for up to ANSWER_MS. A 503 that names no pause is an outage. */
async function getWhenFree(url: URL, maxBytes: number, get: Get): Promise<UrlResponse> {
  const until = performance.now() + ANSWER_MS;
  for (let least = 125; ; least *= 2) {
    const response = await get(url, maxBytes);
    const { status, retryAfterMs: told } = response;
    // The random part keeps clients that were refused together from returning together.
    const pause = Math.max(told ?? 0, least) + Math.random() * 250;
    const isBusy = status === 429 || (status === 503 && told !== undefined);
    if (!isBusy || performance.now() + pause > until) return response;
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
}

export function refusalOf({ status, body }: UrlResponse): string {
  const text = new TextDecoder().decode(body).replaceAll(/\s+/g, ' ').trim();
  return text === '' ? `status ${status}` : `status ${status}, ${printable(text.slice(0, MAX_REFUSAL))}`;
}

/** `fetch` checks the server's certificate against the system's CAs, and does not show it. */
export function getWith(fetch: Fetch): Get {
  return async (url, maxBytes) => {
    try {
      const signal = AbortSignal.timeout(ANSWER_MS);
      const { status, headers, body } = await fetch(url.href, { redirect: 'error', credentials: 'omit', signal });
      const pause = retryAfterMs(Object.fromEntries(headers));
      const head = { status, certificate: null, ...(pause === null ? {} : { retryAfterMs: pause }) };
      return { ...head, body: await boundedBody(body, maxBytes, url.host) };
    } catch (cause) {
      const reason = messageChain(cause);
      const message = isDistrusted(cause)
        ? `${url.origin} has a certificate that fetch does not trust (${reason}). ${COMPARE_INSTEAD}`
        : `${url.origin} gives no answer: ${reason}`;
      throw new VerifyInputError('UNAVAILABLE', message, { cause });
    }
  };
}

const COMPARE_INSTEAD =
  'In Node, and without the option fetch, this library compares the certificate with the evidence instead';
/** Node's documentation lists them as "X509 certificate error codes". */
const CERTIFICATE_CODES = /CERT|UNABLE_TO_(VERIFY_LEAF|GET_ISSUER)|INVALID_(CA|PURPOSE)/;

/** Bun gives the code in the error, and Node in its cause. Browsers give none. */
function isDistrusted(error: unknown): boolean {
  return [error, isError(error) ? error.cause : null].some(
    (link) => isError(link) && 'code' in link && CERTIFICATE_CODES.test(String(link.code)),
  );
}
