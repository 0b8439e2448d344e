// Our handlers neither read nor write custom metadata, but nearly every case of the suite asks for some. This middleware
// adds it to what our code writes.
import { brotliDecompressSync, gunzipSync } from 'node:zlib';
import type { Header } from '../../../build/connect-conformance/connectrpc/conformance/v1/service_pb.js';
import { type HttpRequest, type HttpResponse, nodeResponse } from '../../../dist/src/http/connection.js';
import { Http2Response } from '../../../dist/src/http/http2-messages.js';
import type { Door } from '../../../dist/src/http/method.js';

const GRPC_WEB_TRAILERS = 0x80;

export function requestHeaders(request: HttpRequest): Pick<Header, 'name' | 'value'>[] {
  return Object.entries(request.headers).map(([name, value = []]) => ({ name, value: [value].flat() }));
}

export function addMetadata(response: HttpResponse, protocol: Door, headers: Header[], trailers: Header[]): void {
  const asHeaders =
    protocol === 'connect' ? trailers.map((field) => ({ ...field, name: `trailer-${field.name}` })) : [];
  const leading = [...headers, ...asHeaders];
  if (response instanceof Http2Response) {
    const { stream } = response;
    const [respond, sendTrailers] = [stream.respond.bind(stream), stream.sendTrailers.bind(stream)];
    const grpc = protocol === 'grpc' ? trailers : [];
    stream.respond = (ours, options) =>
      respond({ ...asObject(ours), ...fields(options?.endStream ? [...leading, ...grpc] : leading) }, options);
    stream.sendTrailers = (ours) => sendTrailers({ ...ours, ...fields(grpc) });
  } else for (const { name, value } of leading) response.appendHeader(name, value);
  if (protocol !== 'grpc-web') return;
  const target = nodeResponse(response);
  const write = target.write.bind(target);
  target.write = (frame, ...rest) =>
    write(frame[0] & GRPC_WEB_TRAILERS ? extended(uncompressed(frame), trailers) : frame, ...rest);
}

function asObject(headers: object = {}): object {
  if (!Array.isArray(headers)) return headers;
  return Object.fromEntries(headers.flatMap((name, at) => (at % 2 === 0 ? [[name, headers[at + 1]]] : [])));
}

function fields(headers: Header[]): Record<string, string[]> {
  const byName: Record<string, string[]> = {};
  for (const { name, value } of headers) (byName[name.toLowerCase()] ??= []).push(...value);
  return byName;
}

/** The Connect library compresses long trailers. */
function uncompressed(frame: Uint8Array): Uint8Array {
  if (frame[0] === GRPC_WEB_TRAILERS) return frame;
  const isGzip = frame[5] === 0x1f && frame[6] === 0x8b;
  const text = (isGzip ? gunzipSync : brotliDecompressSync)(frame.subarray(5));
  return Buffer.concat([Buffer.of(GRPC_WEB_TRAILERS, 0, 0, 0, 0), text]);
}

function extended(frame: Uint8Array, trailers: Header[]): Buffer {
  const lines = trailers.flatMap(({ name, value }) => value.map((text) => `${name.toLowerCase()}: ${text}\r\n`));
  const longer = Buffer.concat([frame, Buffer.from(lines.join(''))]);
  longer.writeUInt32BE(longer.length - 5, 1);
  return longer;
}
