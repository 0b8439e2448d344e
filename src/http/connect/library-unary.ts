// Unary calls for which the Connect library negotiates the headers and writes the response: gRPC-Web, compression,
// unusual content types. The library has no hook for a decoder, so it gets an empty message in place of the request.
import type { DescMessage, MessageInitShape } from '@bufbuild/protobuf';
import { Code, ConnectError } from '@connectrpc/connect';
import { compressionBrotli, compressionGzip } from '@connectrpc/connect-node';
import type { Compression } from '@connectrpc/connect/protocol';
import { invalidArgument, PayloadTooLargeError } from '../../lib/errors/service-error.js';
import { type Exchange, headerValue } from '../exchange.js';
import { encodeOnce, isLarge } from '../large-answers.js';
import type { Door } from '../method.js';
import { encode } from './codec.js';
import { envelope } from './envelope.js';
import { toConnectError } from './library-error.js';
import { clientTimeout } from './timeout.js';
import type { Decompress, UnaryMethod } from './unary-call.js';

export const COMPRESSIONS: readonly Compression[] = [compressionGzip, compressionBrotli];

export function protocolOf(exchange: Exchange): Door {
  const type = contentType(exchange);
  if (type.startsWith('application/grpc-web')) return 'grpc-web';
  return type.startsWith('application/grpc') ? 'grpc' : 'connect';
}

/** An empty message in the format of the request. */
export async function* emptyMessage(exchange: Exchange): AsyncIterable<Uint8Array> {
  const message = Buffer.from(isJson(exchange) ? '{}' : '');
  if (protocolOf(exchange) !== 'connect') yield envelope(message);
  else yield (await compressionOf(exchange)?.compress(message)) ?? message;
}

/**
 * Reads the real request and runs it. Rejects with ConnectError.
 * @param sendLarge is given a large answer as it goes on the wire, and the library an empty one in its place, because
 *   the library would make several copies for each caller. May throw ServiceError.
 */
export function callUnary(
  unary: UnaryMethod,
  exchange: Exchange,
  sendLarge: (bytes: Uint8Array) => void,
): Promise<MessageInitShape<DescMessage>> {
  const protocol = protocolOf(exchange);
  const compression = compressionOf(exchange);
  const format = {
    protocol,
    json: isJson(exchange),
    timeoutMs: clientTimeout(exchange.request, protocol),
    decompress: compression === undefined ? null : decompressor(compression),
  };
  return new Promise((resolve, reject) => {
    unary.call(exchange, format, {
      encode: (answer) => {
        if (!isLarge(answer)) return answer;
        const { output } = unary.method;
        const name = format.json ? 'json' : 'proto';
        const message = (): Uint8Array => encode(output, answer, format.json);
        sendLarge(
          protocol === 'connect'
            ? encodeOnce(output, name, answer, message)
            : encodeOnce(output, `${name} in an envelope`, answer, () => envelope(message())),
        );
        return {};
      },
      send: resolve,
      fail: (error) => reject(toConnectError(error)),
    });
  });
}

/** The compression that the request names; undefined for none, and for one that the library refuses. */
function compressionOf(exchange: Exchange): Compression | undefined {
  const header = protocolOf(exchange) === 'connect' ? 'content-encoding' : 'grpc-encoding';
  return COMPRESSIONS.find(({ name }) => name === headerValue(exchange.request, header));
}

function decompressor(compression: Compression): Decompress {
  return (bytes, limit) =>
    compression.decompress(bytes, limit).catch((error: unknown) => {
      if (ConnectError.from(error).code === Code.ResourceExhausted) throw new PayloadTooLargeError();
      throw invalidArgument(`the message is not compressed with ${compression.name}`);
    });
}

const contentType = ({ request }: Exchange): string => headerValue(request, 'content-type')?.toLowerCase() ?? '';
const isJson = (exchange: Exchange): boolean => contentType(exchange).includes('json');
