import { X509Certificate } from 'node:crypto';
import { connect as connectHttp2, type ClientHttp2Session } from 'node:http2';
import { connect, type ConnectionOptions, type TLSSocket } from 'node:tls';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import type { EvidenceSource } from '../../src/attestation/evidence/evidence-source.ts';
import { SESSION_EXPORTER, sessionReportData } from '../../src/lib/crypto/session-report-data.ts';
import { requestOver } from '../../src/http/client/unpooled.ts';
import type { ClientIdentity } from './tls-client.ts';

export interface SessionAnswer {
  readonly status: number;
  readonly json: Record<string, unknown>;
  /** Decodes a bytes field of the answer. */
  bytes(field: string): Uint8Array;
}

export type Message = Record<string, Uint8Array | string | number | boolean | string[]>;

export type Dialect = 'prpc over HTTP/1.1' | 'Connect over HTTP/2';

/** One TLS connection to a KMS, and calls on it. */
export interface SessionClient {
  readonly socket: TLSSocket;
  readonly exporter: Uint8Array;
  /** Bytes are encoded as in the dialect. */
  call(method: string, message?: Message): Promise<SessionAnswer>;
  close(): void;
}

/** @param token the admin token, for calls of prpc */
export async function openSession(
  dialect: Dialect,
  port: number,
  identity: ClientIdentity,
  { token, ...tls }: ConnectionOptions & { readonly token?: string } = {},
): Promise<SessionClient> {
  const isHttp2 = dialect === 'Connect over HTTP/2';
  const socket = await new Promise<TLSSocket>((resolve, reject) => {
    const made = connect(
      {
        host: 'localhost',
        port,
        rejectUnauthorized: false,
        ALPNProtocols: [isHttp2 ? 'h2' : 'http/1.1'],
        ...identity,
        ...tls,
      },
      () => resolve(made),
    );
    made.once('error', reject);
  });
  socket.on('error', () => undefined);
  const exporter = Uint8Array.from(
    socket.exportKeyingMaterial(SESSION_EXPORTER.length, SESSION_EXPORTER.label, Buffer.alloc(0)),
  );
  const http2 = isHttp2 ? connectHttp2('https://localhost', { createConnection: () => socket }) : null;
  http2?.on('error', () => undefined);
  return {
    socket,
    exporter,
    call: (method, message = {}) =>
      http2 === null ? prpc(socket, method, message, token) : connectUnary(http2, method, message),
    close: () => {
      http2?.destroy();
      socket.destroy();
    },
  };
}

/** Evidence of `machine` over a nonce, as the holder of `cert` would make it on the connection with this exporter. */
export async function sessionEvidence(
  machine: EvidenceSource,
  exporter: Uint8Array,
  cert: string,
  nonce: Uint8Array,
): Promise<Uint8Array> {
  const spki = Uint8Array.from(new X509Certificate(cert).publicKey.export({ type: 'spki', format: 'der' }));
  return encodeAttestation(await machine.attest(sessionReportData({ exporter, spki, nonce })));
}

function body(message: Message, encoding: 'hex' | 'base64'): string {
  return JSON.stringify(
    Object.fromEntries(
      Object.entries(message).map(([name, value]) => [
        name,
        value instanceof Uint8Array ? Buffer.from(value).toString(encoding) : value,
      ]),
    ),
  );
}

function answer(status: number, text: string, encoding: 'hex' | 'base64'): SessionAnswer {
  const json = JSON.parse(text) as Record<string, unknown>;
  return { status, json, bytes: (field) => Uint8Array.from(Buffer.from(String(json[field]), encoding)) };
}

async function prpc(socket: TLSSocket, method: string, message: Message, token?: string): Promise<SessionAnswer> {
  const headers = {
    'content-type': 'application/json',
    connection: 'keep-alive',
    ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
  };
  const request = { body: body(message, 'hex'), headers, maxBytes: Infinity, signal: new AbortController().signal };
  const response = await requestOver(socket, new URL(`https://localhost/prpc/${method}?json`), request);
  return answer(response.status, response.body.toString(), 'hex');
}

function connectUnary(session: ClientHttp2Session, method: string, message: Message): Promise<SessionAnswer> {
  return new Promise((resolve, reject) => {
    const stream = session.request({
      ':method': 'POST',
      ':path': `/dstack.kms.v1.KMS/${method}`,
      'content-type': 'application/json',
    });
    const chunks: Buffer[] = [];
    let status = 0;
    stream.once('response', (headers) => {
      status = Number(headers[':status']);
    });
    stream.on('data', (chunk: Buffer) => chunks.push(chunk));
    stream.once('end', () => resolve(answer(status, Buffer.concat(chunks).toString(), 'base64')));
    stream.once('error', reject);
    stream.end(body(message, 'base64'));
  });
}
