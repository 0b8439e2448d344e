// One HTTP request to the guest agent. All clients of a process share the idle connections, which keep no process alive.
import { type ClientRequest, Agent as HttpAgent, request as httpRequest } from 'node:http';
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https';
// The global timers are those that an application's tests replace.
import { clearTimeout, setTimeout } from 'node:timers';
import { type AgentAddress, explainFailure } from './agent-address.js';
import { DstackError } from './dstack-error.js';
import { SocketAgent } from './socket-agent.js';

/** Bytes. Info with a compose file of 50 MiB is the largest answer, and escapes can make that four times as long. */
const MAX_ANSWER = (4 * 50 + 32) * 1024 * 1024;
/** An agent closes a connection after 10 idle seconds, and has 4,096 places for all its callers. */
const KEPT = { keepAlive: true, timeout: 5_000, maxFreeSockets: 16 };

const [OVER_SOCKET, OVER_HTTP, OVER_HTTPS] = [new SocketAgent(KEPT), new HttpAgent(KEPT), new HttpsAgent(KEPT)];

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
export function post(address: AgentAddress, given: AgentRequest): Promise<HttpAnswer> {
  const { path, body, timeoutMs } = given;
  return new Promise((resolve, reject) => {
    const request = open(address, given);
    const late = (): void =>
      end(new DstackError('TIMEOUT', `the guest agent did not answer ${path} in ${timeoutMs} ms`));
    const timer = setTimeout(late, timeoutMs).unref();
    let hasResponse = false;

    function end(outcome: HttpAnswer | DstackError): void {
      clearTimeout(timer);
      // This closes the connection unless the exchange is complete, so no later call can read a late answer.
      request.destroy();
      if (outcome instanceof DstackError) reject(outcome);
      else resolve(outcome);
    }
    function broke(cause: unknown): void {
      end(new DstackError('UNREACHABLE', explainFailure(address, codeOf(cause)), { cause }));
    }

    // A response reports its own failure. This listener stays, since an error nobody listens to would end the process.
    request.on('error', (cause) => hasResponse || broke(cause));
    // There is no other event when the server changes to another protocol.
    request.on('close', () => hasResponse || broke(new Error('the connection ended')));
    request.on('response', (response) => {
      hasResponse = true;
      // Joined bytes would put a key into the pool that all small Buffers share.
      let text = '';
      response.setEncoding('utf8').on('data', (piece: string) => {
        text += piece;
        if (text.length > MAX_ANSWER)
          end(new DstackError('INVALID_ANSWER', `the guest agent answered more than ${MAX_ANSWER} bytes`));
      });
      response.on('error', broke).on('end', () => end({ status: response.statusCode ?? 0, text }));
    });
    request.end(body);
  });
}

function open(address: AgentAddress, { path, body, mayReuse }: AgentRequest): ClientRequest {
  const headers = { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) };
  if ('socketPath' in address) {
    const options = { method: 'POST', socketPath: address.socketPath, path, headers };
    return mayReuse ? OVER_SOCKET.request(options) : httpRequest({ ...options, agent: false });
  }
  const url = new URL(address.url.pathname.replace(/\/+$/, '') + path, address.url);
  const [request, agent] = url.protocol === 'https:' ? [httpsRequest, OVER_HTTPS] : [httpRequest, OVER_HTTP];
  return request(url, { method: 'POST', headers, agent: mayReuse && agent });
}

/** Under Jest and in `node:vm`, Node's errors are no instances of this realm's `Error`. */
export function codeOf(error: unknown): string | undefined {
  const code: unknown = Reflect.get(Object(error), 'code');
  return typeof code === 'string' ? code : undefined;
}
