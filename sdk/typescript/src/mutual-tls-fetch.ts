// The global fetch is not used. Frameworks replace it, and one that dropped a dispatcher would trust the system's CAs.
import type { IncomingMessage } from 'node:http';
import { type Agent, request as httpsRequest } from 'node:https';
import { pipeline, Readable } from 'node:stream';
import type { ReadableStream as WebStream } from 'node:stream/web';
import { isUint8Array } from 'node:util/types';
import { responseOf } from './fetch-response.ts';
import { refusal } from './peer-check.ts';

/** Both as in Node's fetch. */
const MAX_REDIRECTS = 20;
const SILENCE_MS = 300_000;

const REDIRECTS = new Set([301, 302, 303, 307, 308]);
/** These describe the connection or frame the body, so a wrong one could spoil the next request on that connection. */
const TRANSPORT_HEADERS = ['host', 'connection', 'content-length', 'transfer-encoding', 'upgrade', 'expect'];
const BODY_HEADERS = ['content-type', 'content-encoding', 'content-language', 'content-location'];
const CREDENTIAL_HEADERS = ['authorization', 'proxy-authorization', 'cookie'];

/** The first request of a call, or one after a redirect. */
interface Hop {
  readonly url: URL;
  readonly method: string;
  readonly headers: Headers;
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null;
}

/** @param agentFor gives the agent for each request, also after a redirect, or throws to refuse that request */
export function fetchThrough(agentFor: (url: URL) => Agent): typeof fetch {
  return async (input, init) => {
    const request = new Request(input, init);
    if (request.integrity !== '') throw new TypeError('this fetch does not check integrity: hash the body yourself');
    // The signal of a Request stops working once that Request is collected, so the first one is kept.
    const abortable = input instanceof Request && init?.signal === undefined ? input : request;
    try {
      let hop = await firstHop(request);
      for (let redirects = 0; ; redirects++) {
        const incoming = await send(agentFor(hop.url), hop, abortable);
        const { statusCode = 0, headers } = incoming;
        if (!REDIRECTS.has(statusCode) || headers.location === undefined || request.redirect === 'manual')
          return responseOf(incoming, { ...hop, redirected: redirects > 0, signal: abortable.signal });
        incoming.destroy();
        if (request.redirect === 'error') throw new Error('unexpected redirect');
        if (redirects === MAX_REDIRECTS) throw new Error('redirect count exceeded');
        hop = nextHop(hop, statusCode, new URL(headers.location, hop.url));
      }
    } catch (cause) {
      abortable.signal.throwIfAborted();
      throw new TypeError('fetch failed', { cause });
    }
  };
}

async function firstHop(request: Request): Promise<Hop> {
  const headers = without(request.headers, TRANSPORT_HEADERS);
  if (!headers.has('accept')) headers.set('accept', '*/*');
  return { url: new URL(request.url), method: request.method, headers, body: await bodyOf(request) };
}

/** A body that was not given as a stream is read whole, so that it has a length and can follow a redirect. */
async function bodyOf(request: Request): Promise<Hop['body']> {
  if (request.body === null) return null;
  let whole: Request;
  try {
    // A Request does not tell what its body was made of. But the Fetch standard refuses this mode to a stream only.
    whole = new Request(request, { method: 'POST', mode: 'no-cors', signal: null });
  } catch {
    return request.body;
  }
  // Text and bytes come as one piece, which `arrayBuffer` would copy twice more.
  const pieces: Uint8Array[] = [];
  for await (const piece of whole.body ?? []) pieces.push(piece);
  return (pieces.length === 1 && pieces[0]) || Buffer.concat(pieces);
}

/** As in "HTTP-redirect fetch" of the Fetch standard. */
function nextHop({ url: from, method, headers: given, body }: Hop, status: number, url: URL): Hop {
  if (status !== 303 && body instanceof ReadableStream) throw new Error('a stream cannot follow a redirect');
  const headers = without(given, url.origin === from.origin ? [] : CREDENTIAL_HEADERS);
  const becomesGet = status === 303 ? method !== 'HEAD' : status < 303 && method === 'POST';
  if (becomesGet) return { url, method: 'GET', headers: without(headers, BODY_HEADERS), body: null };
  return { url, method, headers, body };
}

function without(given: Headers, names: readonly string[]): Headers {
  const headers = new Headers(given);
  for (const name of names) headers.delete(name);
  return headers;
}

function send(agent: Agent, { url, method, headers: given, body }: Hop, abortable: Request): Promise<IncomingMessage> {
  abortable.signal.throwIfAborted();
  if (url.protocol !== 'https:') throw refusal(`a peer cannot be checked over ${url.protocol} so use an https: URL`);
  const headers = Object.fromEntries(given);
  if (isUint8Array(body)) headers['content-length'] = String(body.length);
  else if (body !== null) headers['transfer-encoding'] = 'chunked';

  return new Promise((resolve, reject) => {
    const outgoing = httpsRequest(url, { agent, method, headers, timeout: SILENCE_MS });
    let incoming: IncomingMessage | undefined;
    const fail = (error: Error): void => {
      reject(error);
      // Node would take the end of the connection for the end of a body that has no length.
      if (incoming?.complete === false) incoming.destroy(error);
      outgoing.destroy();
    };
    const abort = (): void => fail(new Error('aborted'));
    abortable.signal.addEventListener('abort', abort);
    outgoing.on('error', fail);
    outgoing.on('timeout', () => incoming ?? fail(new Error(`the peer was silent for ${SILENCE_MS} ms`)));
    outgoing.once('response', (response) => resolve((incoming = response)));
    outgoing.once('close', () => {
      abortable.signal.removeEventListener('abort', abort);
      reject(new Error('the connection closed without a response'));
    });
    if (body === null || isUint8Array(body)) outgoing.end(body ?? undefined);
    // A stream that fails must not end the request as if it were whole.
    else pipeline(Readable.fromWeb(body as WebStream).once('error', reject), outgoing, () => {});
  });
}
