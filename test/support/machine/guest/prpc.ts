// The boot flow's client. Like upstream's, it opens a connection for each call, names the server, and binds no session.
import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:tls';
import { requestOver } from '../../../../src/http/client/unpooled.ts';
import { peerChain, verifyChain } from './webpki.ts';

export interface Tls {
  readonly key?: string;
  readonly cert?: string;
  /** The only root that is trusted. Without one, the server is not checked. */
  readonly anchor?: string | undefined;
}

export async function call<T>(
  url: string,
  message: object,
  { anchor, ...identity }: Tls = {},
): Promise<{ readonly answer: T; readonly server: X509Certificate }> {
  const { hostname, port } = new URL(url);
  const socket = connect(Number(port || 443), hostname, {
    ...identity,
    servername: hostname,
    rejectUnauthorized: false,
  });
  socket.setTimeout(60_000, () => socket.destroy(new Error(`${url} does not answer`)));
  try {
    await once(socket, 'secureConnect');
    const chain = peerChain(socket);
    const [server] = chain;
    if (anchor !== undefined) {
      verifyChain(chain, anchor, 'server');
      if (server.checkHost(hostname, { subject: 'never', partialWildcards: false }) === undefined)
        throw new Error(`invalid server certificate: not valid for ${hostname}`);
    }
    const request = {
      body: JSON.stringify(message),
      headers: {},
      maxBytes: Infinity,
      signal: AbortSignal.timeout(60_000),
    };
    const response = await requestOver(socket, new URL(`${url}?json`), request);
    const body = response.body.toString();
    if (response.status !== 200) throw new Error(`${url}: ${body}`);
    return { answer: JSON.parse(body) as T, server };
  } finally {
    socket.destroy();
  }
}

/** Each address is tried once, and only the first error is told. */
export async function atFirstOf<T>(
  urls: readonly string[],
  failure: string,
  ask: (url: string) => Promise<T>,
): Promise<T> {
  const errors: unknown[] = [];
  for (const url of urls) {
    try {
      return await ask(`${url}/prpc`);
    } catch (error) {
      errors.push(error);
    }
  }
  throw new Error(`${failure}: ${errors[0] ?? 'no URLs are set'}`);
}
