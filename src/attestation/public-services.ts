import { backoff } from '../lib/async/backoff.ts';
import { ByteWriter } from '../lib/encoding/byte-writer.ts';
import { retryAfterMs } from '../lib/encoding/retry-after.ts';
import { messageChain } from '../lib/errors/base.ts';
import { CollateralError } from '../lib/errors/collateral-error.ts';
import { VerifyInputError } from '../lib/errors/verify-input-error.ts';
import {
  DEFAULT_AMD_KDS_URL,
  DEFAULT_CERTIFICATE_HOSTS,
  isOfKeyService,
  MAX_PUBLISHED_BYTES,
} from './certificate-fetcher.ts';
import { DEFAULT_PCCS_URL, type PccsGet, requestCollateral } from './dcap/ask-pccs.ts';
import { isSuccess, MAX_BODY_LENGTH, type PccsAnswer } from './dcap/pccs-answers.ts';
import { requestPckChain } from './dcap/pck-answers.ts';
import { gpuRequest, type GpuServices, MAX_PUBLISHED_LENGTH, NVIDIA_SERVICES, readPublished } from './gpu/published.ts';
import type { GpuAnswers } from './gpu/options.ts';
import { isListed } from './host-list.ts';
import type { Sources } from './sources.ts';

/** The part of `fetch` in use. */
export type Fetch = (
  url: string,
  options: {
    readonly redirect: 'error';
    readonly credentials: 'omit';
    readonly signal: AbortSignal;
    /** Only for questions about the revocation of a GPU's keys, which are sent with POST. */
    readonly method?: 'POST';
    readonly headers?: Readonly<Record<string, string>>;
    readonly body?: Uint8Array<ArrayBuffer>;
  },
) => Promise<{
  readonly status: number;
  readonly headers: Iterable<[string, string]>;
  readonly body: ReadableStream<Uint8Array> | null;
}>;

export interface PublicServices {
  /** A collateral service, Intel's own or one that answers like it. */
  readonly pccsUrl?: string;
  /** AMD's Key Distribution Service, up to and including `/vcek/v1`. */
  readonly amdKdsUrl?: string;
  /** Hosts that URLs in certificates may name; `*.` and a suffix stands for every name below it. */
  readonly certificateHosts?: readonly string[];
  /** Reference measurements of GPUs, and OCSP answers about their keys; NVIDIA's own services unless given. */
  readonly gpus?: GpuServices;
  /** Sent as a bearer token, only over HTTPS and only to hosts below nvidia.com. */
  readonly nvidiaServiceKey?: string;
}

const TIMEOUT_MS = 10_000;
/** Statuses after which a request is repeated, as NVIDIA's own client does. */
const TRANSIENT: ReadonlySet<number> = new Set([408, 429, 500, 502, 503, 504]);
const RETRIES = 5;
/** Milliseconds of all pauses of one request together. */
const MAX_WAIT_MS = 30_000;

/**
 * Looks everything up when it is needed, with the `fetch` given, and keeps nothing. Each verification makes up to six
 * requests, of GPUs some more: a program that verifies often should keep collateral itself.
 */
export function publicServices(
  fetch: Fetch,
  {
    pccsUrl = DEFAULT_PCCS_URL,
    amdKdsUrl = DEFAULT_AMD_KDS_URL,
    certificateHosts = DEFAULT_CERTIFICATE_HOSTS,
    gpus = NVIDIA_SERVICES,
    nvidiaServiceKey = '',
  }: PublicServices = {},
): Sources & { readonly gpus: GpuAnswers } {
  if (pccsUrl.includes('#'))
    throw new VerifyInputError(
      'USAGE',
      'pccsUrl cannot pin a certificate: the fetch that is given decides whom to trust',
    );
  const ofPccs: PccsGet = async (url, { mayBeMissing }) => {
    const answer = await get(fetch, url, MAX_BODY_LENGTH);
    return mayBeMissing ? answer : successful(answer, url);
  };
  return {
    collateral: {
      async getCollateral(wanted, genuine) {
        genuine?.();
        return requestCollateral(pccsUrl, wanted, ofPccs);
      },
      getPckChain: (wanted) => requestPckChain(pccsUrl, wanted, ofPccs),
    },
    certificates: {
      allows: (url) => isListed(url, certificateHosts),
      async fetch(url, kind) {
        if (!isOfKeyService(kind) && !isListed(url, certificateHosts))
          throw new CollateralError('COLLATERAL_UNAVAILABLE', 'a certificate names a host that is not configured');
        return successful(await get(fetch, url, MAX_PUBLISHED_BYTES[kind]), url).body;
      },
    },
    amdKdsUrl,
    gpus: {
      async lookUp(question) {
        const { url, request } = gpuRequest(question, gpus);
        const headers = { ...request.headers, ...nvidiaAuthorization(url, nvidiaServiceKey.trim()) };
        const answer = await get(fetch, url, MAX_PUBLISHED_LENGTH[question.kind], { ...request, headers });
        return readPublished(question, successful(answer, url).body);
      },
    },
  };
}

function successful(answer: PccsAnswer, url: string): PccsAnswer {
  if (isSuccess(answer)) return answer;
  throw new CollateralError('COLLATERAL_UNAVAILABLE', `${new URL(url).host} answered ${answer.status}`);
}

function nvidiaAuthorization(url: string, key: string): Readonly<Record<string, string>> {
  const { protocol, hostname } = new URL(url);
  if (key === '' || protocol !== 'https:' || !hostname.endsWith('.nvidia.com')) return {};
  // `fetch` would quote the key in its error.
  if (/[^!-~]/.test(key))
    throw new CollateralError('COLLATERAL_UNAVAILABLE', 'the NVIDIA service key has characters that no token has');
  return { authorization: `Bearer ${key}` };
}

async function get(...request: Parameters<typeof getOnce>): Promise<PccsAnswer> {
  for (let retry = 0, waitedMs = 0; ; retry++) {
    const answer = await getOnce(...request);
    if (!TRANSIENT.has(answer.status) || retry === RETRIES) return answer;
    // A browser may hide Retry-After. The pauses after a 429 still add up to more than AMD's ten seconds.
    const range = { first: answer.status === 429 ? 800 : 100, most: MAX_WAIT_MS };
    const pauseMs = retryAfterMs(answer.headers) ?? backoff(retry + 1, range, Math.random);
    if ((waitedMs += pauseMs) > MAX_WAIT_MS) return answer;
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}

async function getOnce(
  fetch: Fetch,
  url: string,
  maxBytes: number,
  request: Partial<Parameters<Fetch>[1]> = {},
): Promise<PccsAnswer> {
  const { host } = new URL(url);
  try {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const { status, headers, body } = await fetch(url, { redirect: 'error', credentials: 'omit', signal, ...request });
    return { status, headers: Object.fromEntries(headers), body: await boundedBody(body, maxBytes, host) };
  } catch (cause) {
    if (cause instanceof CollateralError) throw cause;
    throw new CollateralError('COLLATERAL_UNAVAILABLE', `no answer from ${host}: ${messageChain(cause)}`, { cause });
  }
}

export async function boundedBody(
  body: ReadableStream<Uint8Array> | null,
  maxBytes: number,
  host: string,
): Promise<Uint8Array> {
  const whole = new ByteWriter();
  let length = 0;
  const reader = body?.getReader();
  for (let next = await reader?.read(); next?.done === false; next = await reader?.read()) {
    whole.raw(next.value);
    length += next.value.length;
    if (length <= maxBytes) continue;
    await reader?.cancel();
    throw new CollateralError('COLLATERAL_ANSWER_INVALID', `${host} answered more than ${maxBytes} bytes`);
  }
  return whole.finish();
}
