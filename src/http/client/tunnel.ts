import { request as httpRequest, type RequestOptions } from 'node:http';
import { isIPv6, type Socket } from 'node:net';
import type { ProxyAddress } from '../../lib/config/proxy-address.js';
import { type Destination, EACH_ADDRESS, type VsockConnector } from './transport.js';

/** Milliseconds until the proxy must have opened the tunnel. */
const OPEN_MS = 10_000;

const NO_TUNNEL = 'no tunnel through the proxy';

/** Characters of a refusal that are kept. */
const MAX_REASON = 256;

/**
 * Opens tunnels through an HTTP proxy (CONNECT). The proxy looks up the host name, and passes on bytes.
 * @returns rejects with an Error that names the proxy's refusal
 */
export function openTunnels(
  proxy: ProxyAddress,
  connectVsock: VsockConnector,
): (to: Destination, signal: AbortSignal) => Promise<Socket> {
  return async ({ host, port }, signal) => {
    signal.throwIfAborted();
    const target = `${isIPv6(host) ? `[${host}]` : host}:${port}`;
    const headers = {
      Host: target,
      ...(proxy.kind === 'tcp' && proxy.authorization !== null ? { 'Proxy-Authorization': proxy.authorization } : {}),
    };
    return connect({ ...(await addressOf(proxy, connectVsock)), method: 'CONNECT', path: target, headers, signal });
  };
}

async function addressOf(proxy: ProxyAddress, connectVsock: VsockConnector): Promise<RequestOptions> {
  switch (proxy.kind) {
    case 'unix':
      return { socketPath: proxy.path };
    case 'tcp':
      return { host: proxy.host, port: proxy.port, ...EACH_ADDRESS };
    case 'vsock': {
      const socket = await connectVsock({ cid: proxy.cid, port: proxy.port, deadlineMs: OPEN_MS }).catch(noTunnel);
      return { createConnection: () => socket };
    }
  }
}

function noTunnel(cause: unknown): never {
  throw new Error(NO_TUNNEL, { cause });
}

function connect(options: RequestOptions): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const request = httpRequest(options);
    const timer = setTimeout(() => request.destroy(new Error(`the proxy opened no tunnel in ${OPEN_MS} ms`)), OPEN_MS);
    request.once('close', () => clearTimeout(timer));
    request.once('error', (cause) => reject(new Error(NO_TUNNEL, { cause })));
    // Node emits this event for every response to CONNECT.
    request.once('connect', ({ statusCode = 0, statusMessage = '' }, socket: Socket, first) => {
      clearTimeout(timer);
      if (statusCode >= 200 && statusCode < 300) {
        if (first.length > 0) socket.unshift(first);
        return resolve(socket);
      }
      socket.destroy();
      reject(new Error(`the proxy refused ${options.path}: ${statusCode} ${statusMessage.slice(0, MAX_REASON)}`));
    });
    request.end();
  });
}
