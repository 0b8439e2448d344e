// Calls our own listeners, with the certificates of a development folder and never through a proxy.
import { readFileSync } from 'node:fs';
import { Agent, type IncomingMessage, type OutgoingHttpHeaders, request } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { buffer } from 'node:stream/consumers';
import { SESSION_EXPORTER } from '../../lib/crypto/session-report-data.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import type { ClientPair } from './clients.ts';

/** The complete response to a request. */
export interface CompleteResponse {
  readonly status: number;
  readonly text: string;
  readonly bytes: Buffer;
  /** The body as JSON. @throws SyntaxError */
  json(): Record<string, unknown>;
}

export interface Client {
  get(path: string, headers?: Readonly<Record<string, string>>): Promise<CompleteResponse>;
  /** `body` is sent as JSON. */
  post(path: string, body: unknown, headers?: Readonly<Record<string, string>>): Promise<CompleteResponse>;
  close(): Promise<void>;
}

/** An idle connection is closed here before a server closes it under a new request. */
const KEEP_ALIVE = { keepAlive: true, timeout: 4_000 };
const ANSWER_MS = 20_000;

/** Talks to a unix socket. */
export function unixClient(socketPath: string): Client {
  return clientOf('http://localhost', new Agent(KEEP_ALIVE), socketPath);
}

/** Plain HTTP, like `curl`. */
export function httpClient(origin: string): Client {
  return clientOf(origin, new Agent(KEEP_ALIVE));
}

/** TLS that trusts only `caFile`, with an RA-TLS client certificate if given. */
export function tlsClient(origin: string, caFile: string, pair: ClientPair | null): Client {
  const client = pair === null ? {} : { cert: readFileSync(pair.cert), key: readFileSync(pair.key) };
  return clientOf(
    origin,
    new TlsAgent({ ...KEEP_ALIVE, ca: readFileSync(caFile), rejectUnauthorized: true, ...client }),
  );
}

/** A client on one TLS connection, with the values that evidence for that connection is bound to. */
export interface SessionClient extends Pick<Client, 'close'> {
  post(path: string, body: unknown): Promise<CompleteResponse>;
  /** Keying material of the connection for session binding, 32 bytes. */
  readonly exporter: Uint8Array;
  /** SubjectPublicKeyInfo (DER) of the server's certificate. */
  readonly serverSpki: Uint8Array;
}

/** Like `tlsClient`, with a pair of PEM texts, on a single connection that is made now and never replaced. */
export async function sessionClient(origin: string, caFile: string, client: ClientPair | null): Promise<SessionClient> {
  const { hostname, port } = new URL(origin);
  const trust = { rootPem: readFileSync(caFile, 'utf8'), check: async () => null };
  const { raTlsConnect } = await import('../../client/ra-tls-connect.ts');
  const { socket } = await raTlsConnect({
    host: hostname,
    port: Number(port),
    trust,
    askedRoot: null,
    client,
    connectTimeoutMs: 5_000,
    signal: AbortSignal.timeout(60_000),
  });
  const { requestOver } = await import('../../http/client/unpooled.ts');
  return {
    async post(path, message) {
      const { status, body } = await requestOver(socket, new URL(`${origin}${path}`), {
        body: JSON.stringify(message),
        headers: { 'content-type': 'application/json', connection: 'keep-alive' },
        maxBytes: Infinity,
        signal: AbortSignal.timeout(ANSWER_MS),
      });
      return responseOf(status, body);
    },
    close: async () => void socket.destroy(),
    exporter: Uint8Array.from(
      socket.exportKeyingMaterial(SESSION_EXPORTER.length, SESSION_EXPORTER.label, Buffer.alloc(0)),
    ),
    serverSpki: parseCertificate(Uint8Array.from(socket.getPeerCertificate(false).raw)).spki,
  };
}

function clientOf(origin: string, agent: Agent, socketPath?: string): Client {
  const call = async (path: string, body: string | null, headers: OutgoingHttpHeaders): Promise<CompleteResponse> => {
    const method = body === null ? 'GET' : 'POST';
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const options = { method, headers, agent, socketPath, signal: AbortSignal.timeout(ANSWER_MS) };
      request(`${origin}${path}`, options, resolve).on('error', reject).end(body);
    });
    return responseOf(response.statusCode ?? 0, await buffer(response));
  };
  return {
    get: (path, headers = {}) => call(path, null, headers),
    post: (path, body, headers = {}) =>
      call(path, JSON.stringify(body), { 'content-type': 'application/json', ...headers }),
    close: async () => agent.destroy(),
  };
}

function responseOf(status: number, bytes: Buffer): CompleteResponse {
  const text = bytes.toString('utf8');
  return { status, text, bytes, json: () => JSON.parse(text) as Record<string, unknown> };
}
