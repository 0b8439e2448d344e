// One request to a URL. All clients of a process share the idle connections, which keep no process alive.
import { Agent as HttpAgent, request as httpRequest } from 'node:http';
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https';
import type { Abandon, AgentRequest, Receiver } from './exchange.ts';

/** An agent closes a connection after 10 idle seconds, and has 4,096 places for all its callers. */
const KEPT = { keepAlive: true, timeout: 5_000, maxFreeSockets: 16 };

const [OVER_HTTP, OVER_HTTPS] = [new HttpAgent(KEPT), new HttpsAgent(KEPT)];

export function exchangeAtUrl(base: URL, { path, body, mayReuse }: AgentRequest, receiver: Receiver): Abandon {
  const url = new URL(base.pathname.replace(/\/+$/, '') + path, base);
  const [open, agent] = url.protocol === 'https:' ? [httpsRequest, OVER_HTTPS] : [httpRequest, OVER_HTTP];
  const headers = { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) };
  const request = open(url, { method: 'POST', headers, agent: mayReuse && agent });
  let hasResponse = false;
  // A response reports its own failure. This listener stays, since an error nobody listens to would end the process.
  request.on('error', (cause) => hasResponse || receiver.onFailure(cause));
  // There is no other event when the server changes to another protocol.
  request.on('close', () => hasResponse || receiver.onFailure(new Error('the connection ended')));
  request.on('response', (response) => {
    hasResponse = true;
    response.setEncoding('utf8').on('data', receiver.onText).on('error', receiver.onFailure);
    response.on('end', () => receiver.onComplete(response.statusCode ?? 0));
  });
  request.end(body);
  return () => void request.destroy();
}
