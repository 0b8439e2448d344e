// `GET /attestation` for Node's servers: the methods, statuses and headers.
import { resolve } from 'node:path';
import type { AgentConnection } from './agent-connection.ts';
import { DstackError } from './dstack-error.ts';
import { type Body, bodyOf, EndpointEvidence } from './endpoint-evidence.ts';
import { readQuery } from './endpoint-query.ts';
import { readOptions } from './options.ts';

export interface AttestationEndpointOptions {
  /**
   * The certificates of this application's own TLS servers, whose keys the evidence then names. Each is a file in PEM
   * or DER, or a folder that is searched for `.crt` and `.pem`. **Name no certificate whose key is outside the machine.**
   */
  readonly certificates?: string | readonly string[] | undefined;
}

/** What the endpoint uses of a request of node:http, node:http2 or Express. */
export interface EndpointRequest {
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  readonly socket?: { readonly remoteAddress?: string | undefined; destroy?(): unknown } | undefined;
}

/** The same of a response. */
export interface EndpointResponse {
  statusCode: number;
  setHeader(name: string, value: string): unknown;
  write(chunk: Uint8Array): unknown;
  end(chunk: string): unknown;
  once(event: 'close', listener: () => void): unknown;
}

/** Answers whatever path it is given. It never throws. */
export type AttestationEndpoint = (request: EndpointRequest, response: EndpointResponse) => void;

interface Reply {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Body;
}

/** Evidence is public, so a verifier page on another site may read it, and the errors too. */
const HEADERS = {
  'access-control-allow-origin': '*',
  'access-control-expose-headers': 'Retry-After',
  'cache-control': 'no-store',
};
const METHODS = 'GET, HEAD, OPTIONS';
/** The messages of these codes are written for strangers. */
const STATUSES = new Map([
  ['INVALID_CHALLENGE', 400],
  ['NO_GPU_EVIDENCE', 501],
]);
const MAX_WARNINGS = 64;
/** Node reads any number of pipelined requests, and keeps each response until the client has read it. */
const MAX_PIPELINED = 16;

const unanswered = new WeakMap<object, number>();

/** Ends a connection that has too many open requests. Over HTTP/2, each request has a `socket` of its own. */
function admit({ socket }: EndpointRequest, response: EndpointResponse): boolean {
  if (socket?.destroy === undefined) return true;
  const count = (change: number): unknown => unanswered.set(socket, (unanswered.get(socket) ?? 0) + change);
  if (unanswered.get(socket) === MAX_PIPELINED) {
    socket.destroy();
    return false;
  }
  count(1);
  response.once('close', () => count(-1));
  return true;
}

/** Shared by both generations of the API. @param path of the agent's method `Attest` */
export function attestationEndpoint(
  agent: AgentConnection,
  path: string,
  options: AttestationEndpointOptions,
): AttestationEndpoint {
  const warned = new Set<string>();
  const warn = (problem: string, kind = problem): void => {
    if (warned.has(kind) || warned.size >= MAX_WARNINGS) return;
    warned.add(kind);
    process.emitWarning(`the attestation endpoint: ${problem}`, { code: 'DSTACK_ATTESTATION_ENDPOINT' });
  };
  const evidence = new EndpointEvidence(agent, path, readCertificates(options), warn);

  async function replyTo({ method, url = '', socket }: EndpointRequest, hungUp: Promise<null>): Promise<Reply | null> {
    if (method === 'OPTIONS') return { status: 204, headers: { allow: METHODS, 'access-control-allow-headers': '*' } };
    if (method !== 'GET' && method !== 'HEAD')
      return { status: 405, headers: { allow: METHODS }, body: bodyOf({ error: 'this URL takes GET' }) };
    try {
      const question = readQuery(url.includes('?') ? url.slice(url.indexOf('?')) : '');
      const body = await evidence.answer(question, socket?.remoteAddress ?? '', hungUp);
      return body && { status: 200, body };
    } catch (error) {
      const { code, message } =
        error instanceof DstackError ? error : { code: 'INTERNAL_ERROR', message: String(error) };
      const status = STATUSES.get(code);
      if (status !== undefined) return { status, body: bodyOf({ error: message, code }) };
      if (code !== 'RESOURCE_EXHAUSTED') warn(`${message} (${code})`, code);
      const body = bodyOf({ error: 'this site has no evidence now: try again in a second', code });
      return { status: 503, headers: { 'retry-after': '1' }, body };
    }
  }

  async function serve(request: EndpointRequest, response: EndpointResponse): Promise<void> {
    if (!admit(request, response)) return;
    let isOpen = true;
    const hungUp = new Promise<null>((settle) => {
      response.once('close', () => {
        isOpen = false;
        settle(null);
      });
    });
    const reply = await replyTo(request, hungUp);
    if (reply !== null && isOpen) send(reply, response, request.method === 'HEAD');
  }

  return (request, response) => {
    serve(request, response).catch((error: unknown) => warn(`cannot respond: ${String(error)}`, 'respond'));
  };
}

function send({ status, headers, body }: Reply, response: EndpointResponse, isHead: boolean): void {
  for (const [name, value] of Object.entries({ ...HEADERS, ...headers })) response.setHeader(name, value);
  response.statusCode = status;
  if (body === undefined) return void response.end('');
  const [shared, own] = [body[0], `${body[1]}\n`];
  response.setHeader('content-type', 'application/json');
  response.setHeader('content-length', String(shared.length + Buffer.byteLength(own)));
  if (!isHead && shared.length > 0) response.write(shared);
  response.end(isHead ? '' : own);
}

function readCertificates(options: AttestationEndpointOptions): string[] {
  const { certificates = [] } = readOptions('attestationEndpoint', options, ['certificates']);
  return [certificates].flat().map((path: unknown) => {
    // The message must not repeat the value, which may be a private key.
    if (typeof path !== 'string' || path === '' || path.includes('-----BEGIN'))
      throw new TypeError('attestationEndpoint: certificates takes the paths of files or folders');
    return resolve(path);
  });
}
