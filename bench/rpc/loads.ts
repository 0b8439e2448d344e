import { readFileSync } from 'node:fs';
import { Agent, type IncomingMessage, request as httpRequest } from 'node:http';
import { type ClientHttp2Session, connect, type OutgoingHttpHeaders } from 'node:http2';
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https';
import { connect as connectSocket } from 'node:net';
import { createSecureContext, type SecureContext } from 'node:tls';
import { create, toBinary } from '@bufbuild/protobuf';
import { encodeEnvelope } from '@connectrpc/connect/protocol';
import { GuestAgent } from '../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import type { System } from '../../src/cli/dev/bring-up.ts';
import type { Load } from './rounds.ts';

const CONNECTIONS = 32;
const JSON_POST = { method: 'POST', headers: { 'content-type': 'application/json' } };
const KEY = { path: 'my-api-key', purpose: 'bench' };
const { input } = GuestAgent.method.getKey;
const MESSAGE = encodeEnvelope(0, toBinary(input, create(input, KEY)));
export const GET_KEY_PATH = `/${GuestAgent.typeName}/GetKey`;
const GET_KEY = { ':method': 'POST', ':path': GET_KEY_PATH };

/** GetKey over HTTP/2, always with a deadline. */
export const HTTP2 = {
  grpc: [{ 'content-type': 'application/grpc', te: 'trailers', 'grpc-timeout': '20S' }, MESSAGE],
  'grpc-web': [{ 'content-type': 'application/grpc-web+proto', 'grpc-timeout': '20S' }, MESSAGE],
} as const;

export const PRPC = {
  GetKey: JSON.stringify(KEY),
  Sign: '{"algorithm":"secp256k1","data":"68656c6c6f"}',
  Version: '{}',
  Info: '{}',
  GetQuote: '{"report_data":"68656c6c6f"}',
  GetTlsKey: '{"subject":"a","usage_server_auth":true,"usage_ra_tls":true}',
} as const;

/** One call at a time on each connection. */
export function http2Load(socketPath: string, protocol: keyof typeof HTTP2): Load {
  const [headers, body] = HTTP2[protocol];
  const sessions: (ClientHttp2Session | undefined)[] = [];
  return onEachConnection((at) => {
    // The server ends idle sessions.
    if (sessions[at]?.closed || sessions[at]?.destroyed) sessions[at] = undefined;
    // A failed session fails its calls.
    sessions[at] ??= connect('http://localhost', { createConnection: () => connectSocket(socketPath) }).on(
      'error',
      () => undefined,
    );
    return http2Call(sessions[at], { ...GET_KEY, ...headers }, body, protocol === 'grpc');
  });
}

function http2Call(
  session: ClientHttp2Session,
  headers: OutgoingHttpHeaders,
  body: Uint8Array,
  grpc: boolean,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let ok = false;
    const stream = session.request(headers).on('error', reject);
    if (grpc) stream.on('trailers', (trailers) => (ok = trailers['grpc-status'] === '0'));
    else stream.on('data', (chunk: Buffer) => (ok ||= chunk.includes('grpc-status: 0\r\n')));
    stream.on('close', () => (ok ? resolve() : reject(new Error('GetKey over HTTP/2 failed'))));
    stream.resume().end(body);
  });
}

/** Calls the methods in turn. */
export function prpcLoad(socketPath: string, methods: readonly (keyof typeof PRPC)[]): Load {
  // With a timeout, the client drops an idle connection before the server does.
  const agent = new Agent({ keepAlive: true, timeout: 10_000 });
  let sent = 0;
  return onEachConnection(() => {
    const method = methods[sent++ % methods.length] ?? 'GetKey';
    return post(httpRequest({ ...JSON_POST, agent, socketPath, path: `/${method}` }), PRPC[method]);
  });
}

/** The TLS settings of the application of a development system, for calls to its KMS. */
export function appContext({ kmsCa, clients: { app } }: System): SecureContext {
  return createSecureContext({ ca: readFileSync(kmsCa), cert: readFileSync(app.cert), key: readFileSync(app.key) });
}

/** GetAppKey, with a full TLS handshake for each call. */
export function handshakeLoad(url: string, secureContext: SecureContext): Load {
  return appKeyLoad(url, secureContext, false);
}

/** GetAppKey on connections that stay open. */
export function keptAliveLoad(url: string, secureContext: SecureContext): Load {
  return appKeyLoad(url, secureContext, new HttpsAgent({ keepAlive: true, timeout: 10_000 }));
}

function appKeyLoad(url: string, secureContext: SecureContext, agent: HttpsAgent | false): Load {
  const options = { ...JSON_POST, agent, secureContext };
  return onEachConnection(() => post(httpsRequest(`${url}/prpc/GetAppKey?json`, options), '{"api_version":1}'), 16);
}

function post(request: ReturnType<typeof httpRequest>, body: string): Promise<void> {
  return new Promise((resolve, reject) => {
    request.on('error', reject).end(body);
    request.on('response', (response: IncomingMessage) => {
      if (response.statusCode !== 200) reject(new Error(`${request.path} was answered with ${response.statusCode}`));
      response.on('error', reject).on('end', resolve).resume();
    });
  });
}

function onEachConnection(call: (connection: number) => Promise<void>, connections = CONNECTIONS): Load {
  return async (calls) => {
    let left = calls;
    await Promise.all(
      Array.from({ length: connections }, async (_, at) => {
        while (left-- > 0) await call(at);
      }),
    );
  };
}
