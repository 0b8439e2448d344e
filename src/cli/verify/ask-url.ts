import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { MAX_INPUT_BYTES } from '../../attestation/forms/read-evidence.js';
import type { Expected } from '../../attestation/verdict/options.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { pauseAfter } from '../../http/client/rate-limit.js';
import { callUrl, type UrlAnswer } from '../call-url.js';

/** Milliseconds to wait for evidence. A guest agent answers within 30 seconds, if only with the reason why it has none. */
export const ANSWER_MS = 35_000;
export const CHALLENGE_BYTES = 32;
/** HTTP statuses of a machine without GPUs. */
export const NO_GPUS: readonly number[] = [400, 501];
const MAX_REFUSAL = 300;

/** Evidence of a server. */
export interface ServerEvidence {
  /** In any form. */
  readonly evidence: Uint8Array;
  readonly challenge: Uint8Array;
  /** What only fresh evidence has, without GPUs; null for evidence in the server's certificate. */
  readonly fresh: Pick<Expected, 'challenge' | 'reportData'> | null;
  /** Certificate of the TLS server, DER; null over plain HTTP. */
  readonly certificate: Uint8Array | null;
  /** The URL that answered 404, where the evidence is from the certificate instead. */
  readonly notFound?: string;
  /** True for the machine on which the command runs. */
  readonly isLocal: boolean;
}

export function isUrl(text: string): boolean {
  return /^https?:\/\//i.test(text);
}

/**
 * Asks `GET /attestation` for evidence over a challenge of our own. A server without that page, such as a KMS, may have
 * evidence in its certificate instead.
 * @param withGpus asks for evidence of GPUs too; a machine without any answers as usual
 * @throws CommandError
 */
export async function askUrl(text: string, withGpus = false): Promise<ServerEvidence> {
  const challenge = randomBytes(CHALLENGE_BYTES);
  const url = pageUrl(text);
  url.searchParams.set('challenge', challenge.toString('hex'));
  if (withGpus) url.searchParams.set('gpus', 'true');
  const answer = await getPage(url);
  const { status, body, certificate } = answer;
  if (status === 200) return { evidence: body, challenge, fresh: { challenge }, certificate, isLocal: false };
  if (withGpus && NO_GPUS.includes(status)) return askUrl(text);
  if (status === 404 && certificate !== null)
    return {
      evidence: certificate,
      challenge,
      fresh: null,
      certificate,
      notFound: url.origin + url.pathname,
      isLocal: false,
    };
  throw new CommandError('UNAVAILABLE', `${url.origin}${url.pathname} gives no evidence: ${refusalOf(answer)}`);
}

/** Waits out a rate limit for up to ANSWER_MS. */
async function getPage(url: URL): Promise<UrlAnswer> {
  const until = performance.now() + ANSWER_MS;
  for (let attempt = 1; ; attempt++) {
    const answer = await callUrl(url, { timeoutMs: ANSWER_MS, maxAnswer: MAX_INPUT_BYTES });
    const pause = pauseAfter(answer.status, answer.retryAfterMs ?? null, attempt);
    if (pause === null || performance.now() + pause > until) return answer;
    // The random part keeps clients that were refused together from returning together.
    await sleep(pause + Math.random() * 250);
  }
}

/** The address of an application stands for its page. @throws CommandError USAGE */
function pageUrl(text: string): URL {
  if (!URL.canParse(text)) throw new CommandError('USAGE', `${text} is not a URL`);
  const url = new URL(text);
  url.pathname = url.pathname.replace(/^\/+$|\/+attestation\/*$/, '/attestation');
  return url;
}

export function refusalOf({ status, body }: UrlAnswer): string {
  const text = Buffer.from(body).toString('utf8').replaceAll(/\s+/g, ' ').trim();
  return text === '' ? `status ${status}` : `status ${status}, ${text.slice(0, MAX_REFUSAL)}`;
}
