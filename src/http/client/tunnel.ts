import { request as httpRequest, type RequestOptions } from 'node:http';
import { isIPv6, type Socket } from 'node:net';
import type { ProxyAddress } from '../../lib/config/proxy-address.ts';
import { NoTunnel } from './failures.ts';
import { avoidAddressOf, openSocket } from './open-connection.ts';
import type { Progress } from './progress.ts';
import { connectUnix, type Destination, type VsockConnector } from './transport.ts';
import { USER_AGENT } from './user-agent.ts';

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
): (to: Destination, signal: AbortSignal, progress?: Progress) => Promise<Socket> {
  return async ({ host, port }, signal, progress) => {
    signal.throwIfAborted();
    progress?.useProxy();
    const target = `${isIPv6(host) ? `[${host}]` : host}:${port}`;
    const headers = {
      Host: target,
      'User-Agent': USER_AGENT,
      ...(proxy.kind === 'tcp' && proxy.authorization !== null ? { 'Proxy-Authorization': proxy.authorization } : {}),
    };
    const socket = await reach(proxy, connectVsock, signal, progress).catch(noTunnel);
    try {
      return await connect({ createConnection: () => socket, method: 'CONNECT', path: target, headers, signal });
    } catch (error) {
      avoidAddressOf(socket);
      socket.destroy();
      throw error;
    }
  };
}

function reach(
  proxy: ProxyAddress,
  connectVsock: VsockConnector,
  signal: AbortSignal,
  progress: Progress | undefined,
): Promise<Socket> {
  switch (proxy.kind) {
    case 'unix':
      return connectUnix(proxy.path);
    case 'tcp':
      return openSocket({ host: proxy.host, port: proxy.port, scheme: 'http' }, { signal, progress });
    case 'vsock':
      return connectVsock({ cid: proxy.cid, port: proxy.port, deadlineMs: OPEN_MS });
  }
}

function noTunnel(cause: unknown): never {
  throw new NoTunnel(NO_TUNNEL, { cause });
}

function connect(options: RequestOptions): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const request = httpRequest(options);
    const timer = setTimeout(() => request.destroy(new Error(`the proxy opened no tunnel in ${OPEN_MS} ms`)), OPEN_MS);
    request.once('close', () => clearTimeout(timer));
    request.once('error', (cause) => reject(new NoTunnel(NO_TUNNEL, { cause })));
    // Node emits this event for every response to CONNECT.
    request.once('connect', ({ statusCode = 0, statusMessage = '' }, socket: Socket, first) => {
      clearTimeout(timer);
      if (statusCode >= 200 && statusCode < 300) {
        if (first.length > 0) socket.unshift(first);
        return resolve(socket);
      }
      socket.destroy();
      reject(new NoTunnel(`the proxy refused ${options.path}: ${statusCode} ${statusMessage.slice(0, MAX_REASON)}`));
    });
    request.end();
  });
}
