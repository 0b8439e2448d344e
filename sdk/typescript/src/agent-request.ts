// One HTTP request to the guest agent, within its limits of time and size.
import { type ClientRequest, request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';
// The global timers are those that an application's tests replace.
import { clearTimeout, setTimeout } from 'node:timers';
import { type AgentAddress, explainFailure } from './agent-address.ts';
import { httpAgent, httpsAgent, socketOptions } from './connection-pools.ts';
import { DstackError } from './dstack-error.ts';

/** Bytes. Info with a compose file of 50 MiB is the largest answer, and escapes can make that four times as long. */
const MAX_ANSWER = (4 * 50 + 32) * 1024 * 1024;

export interface AgentRequest {
  readonly path: string;
  readonly body: string;
  readonly timeoutMs: number;
  /** Without it, the request has a new connection to itself. */
  readonly mayReuse: boolean;
}

export interface HttpAnswer {
  readonly status: number;
  readonly text: string;
}

/** @throws DstackError */
export function post(address: AgentAddress, request: AgentRequest, leftMs = request.timeoutMs): Promise<HttpAnswer> {
  return new Promise((resolve, reject) => {
    const outgoing = open(address, request);
    const timer = setTimeout(() => end(timedOut(request)), Math.ceil(leftMs)).unref();
    let hasResponse = false;
    // A response reports its own failure. This listener stays, since an error nobody listens to would end the process.
    outgoing.on('error', (cause) => hasResponse || fail(cause));
    // There is no other event when the server changes to another protocol.
    outgoing.on('close', () => hasResponse || fail(new Error('the connection ended')));
    outgoing.on('response', (response) => {
      hasResponse = true;
      // Joined bytes would put a key into the pool that all small Buffers share.
      let text = '';
      response.setEncoding('utf8').on('data', (piece: string) => {
        text += piece;
        if (text.length > MAX_ANSWER)
          end(new DstackError('INVALID_ANSWER', `the guest agent answered more than ${MAX_ANSWER} bytes`));
      });
      response.on('error', fail).on('end', () => end({ status: response.statusCode ?? 0, text }));
    });
    outgoing.end(request.body);

    function fail(cause: Error): void {
      end(new DstackError('UNREACHABLE', explainFailure(address, codeOf(cause)), { cause }));
    }

    function end(outcome: HttpAnswer | DstackError): void {
      clearTimeout(timer);
      // This closes the connection unless the exchange is complete, so no later call can read a late response.
      outgoing.destroy();
      if (outcome instanceof DstackError) reject(outcome);
      else resolve(outcome);
    }
  });
}

function open(address: AgentAddress, { path, body, mayReuse }: AgentRequest): ClientRequest {
  const headers = { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) };
  if ('socketPath' in address)
    return httpRequest({ method: 'POST', path, headers, ...socketOptions(address.socketPath, mayReuse) });
  const url = new URL(address.url.pathname.replace(/\/+$/, '') + path, address.url);
  const [request, agent] = url.protocol === 'https:' ? [httpsRequest, httpsAgent] : [httpRequest, httpAgent];
  return request(url, { method: 'POST', headers, agent: mayReuse && agent });
}

export function timedOut({ path, timeoutMs }: AgentRequest): DstackError {
  return new DstackError('TIMEOUT', `the guest agent did not answer ${path} in ${timeoutMs} ms`);
}

/** Under Jest and in `node:vm`, Node's errors are no instances of this realm's `Error`. */
export function codeOf(error: unknown): string | undefined {
  const code: unknown = Reflect.get(Object(error), 'code');
  return typeof code === 'string' ? code : undefined;
}
