// Shows the requests that the servers of this process receive. A proxy could not, since callers prove their TLS keys.
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { ServerHttp2Stream } from 'node:http2';
import type { Readable } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import { decodeSentEvidence, evidenceInCertificate } from '../../../src/attestation/ra-tls/sent-evidence.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { cleanups } from '../cleanups.ts';
import type { RecordedRequest } from './recordings.ts';

/** @returns a function that gives the requests to that TLS port so far */
export function tapRequests(port: number): () => readonly RecordedRequest[] {
  const seen: (Omit<RecordedRequest, 'message'> & { readonly chunks: Buffer[] })[] = [];
  function tap(body: Readable, target: string, headers: IncomingHttpHeaders, socket: TLSSocket): void {
    if (socket.localPort !== port) return;
    const certificate = socket.getPeerCertificate().raw as Buffer | undefined;
    const sent = certificate && evidenceInCertificate(certificate, null);
    const evidence = sent ? hex(encodeAttestation(decodeSentEvidence(sent))) : null;
    const chunks: Buffer[] = [];
    seen.push({ target, contentType: headers['content-type'] ?? null, evidence, chunks });
    const push = body.push.bind(body);
    body.push = (chunk: Buffer | null) => {
      if (chunk !== null) chunks.push(Buffer.from(chunk));
      return push(chunk);
    };
  }
  const channels = {
    'http.server.request.start'(message: unknown): void {
      const { request } = message as { request: IncomingMessage };
      tap(request, request.url ?? '', request.headers, request.socket as TLSSocket);
    },
    'http2.server.stream.created'(message: unknown): void {
      const { stream, headers } = message as { stream: ServerHttp2Stream; headers: IncomingHttpHeaders };
      tap(stream, String(headers[':path']), headers, stream.session?.socket as TLSSocket);
    },
  };
  for (const [name, listener] of Object.entries(channels)) {
    subscribe(name, listener);
    cleanups.push(() => void unsubscribe(name, listener));
  }
  return () => seen.map(({ chunks, ...head }) => ({ ...head, message: JSON.parse(Buffer.concat(chunks).toString()) }));
}
