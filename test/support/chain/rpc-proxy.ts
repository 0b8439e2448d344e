import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { HttpClient } from '../../../src/http/client/client.ts';

export interface RpcRequest {
  readonly method: string;
  readonly params: readonly unknown[];
  readonly http?: Pick<IncomingMessage, 'url' | 'headers'>;
}

export interface RpcResponse {
  readonly result?: unknown;
  readonly error?: unknown;
}

/** A number is an HTTP status. */
export type Behaviour = (
  request: RpcRequest,
) => Promise<
  RpcResponse | number | { readonly status: number; readonly headers: Record<string, string>; readonly error?: unknown }
>;

export interface RpcProxy {
  readonly url: string;
  behaviour: Behaviour;
  requests: number;
  stop(): void;
}

/** In the path of every proxy. */
export const ACCESS_KEY = 'secret-access-key';

export function forwardTo(url: string): (request: RpcRequest) => Promise<RpcResponse> {
  const http = new HttpClient();
  const options = { headers: { 'content-type': 'application/json' }, timeoutMs: 30_000, maxBytes: 1 << 22 };
  return async ({ method, params }) => {
    const { body } = await http.request(url, {
      ...options,
      body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }),
    });
    return JSON.parse(body.toString()) as RpcResponse;
  };
}

export async function startProxy(behaviour: Behaviour): Promise<RpcProxy> {
  const server = createServer((request, response) => {
    const serve = async (): Promise<void> => {
      proxy.requests++;
      const call = (await json(request)) as RpcRequest & { id: number };
      const answer = await proxy.behaviour({ ...call, http: request });
      if (typeof answer === 'number') response.writeHead(answer).end(`refused ${request.url}`);
      else if ('status' in answer)
        response
          .writeHead(answer.status, answer.headers)
          .end(answer.error === undefined ? '' : JSON.stringify({ id: call.id, error: answer.error }));
      else response.end(JSON.stringify({ ...answer, jsonrpc: '2.0', id: call.id }));
    };
    serve().catch(() => response.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const proxy: RpcProxy = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/${ACCESS_KEY}`,
    behaviour,
    requests: 0,
    stop: () => server.close().closeAllConnections(),
  };
  return proxy;
}
