// A call whose client leaves before the answer, in each protocol and in each way.
import { once } from 'node:events';
import { request } from 'node:http';
import { connect, constants } from 'node:http2';
import type { Socket } from 'node:net';
import { create, type DescMethod, type MessageInitShape, type DescMessage, toBinary } from '@bufbuild/protobuf';
import { encodeEnvelope } from '@connectrpc/connect/protocol';

const CONTENT_TYPES = {
  prpc: 'application/octet-stream',
  connect: 'application/proto',
  grpc: 'application/grpc',
  'grpc-web': 'application/grpc-web+proto',
} as const;

const WAYS = ['closes HTTP/1.1', 'closes HTTP/2', 'resets its stream'] as const;

export interface Cancellation {
  readonly protocol: keyof typeof CONTENT_TYPES;
  readonly way: (typeof WAYS)[number];
}

export const CANCELLATIONS: readonly Cancellation[] = (['prpc', 'connect', 'grpc', 'grpc-web'] as const).flatMap(
  (protocol) => WAYS.map((way) => ({ protocol, way })),
);

export interface CancelledCall {
  /** Opens a connection. Under TLS, it must offer this ALPN protocol alone. */
  readonly open: (alpn: 'h2' | 'http/1.1') => Socket;
  readonly method: DescMethod;
  readonly prpcPath: string;
  readonly message: MessageInitShape<DescMessage>;
  /** The last byte of the request is never sent. */
  readonly isCutShort?: boolean;
}

/** @param untilCancelled is called once the request is written */
export async function cancelCall(
  { protocol, way }: Cancellation,
  { open, method, prpcPath, message, isCutShort = false }: CancelledCall,
  untilCancelled: () => Promise<unknown>,
): Promise<void> {
  const bytes = toBinary(method.input, create(method.input, message));
  const body = protocol.startsWith('grpc') ? encodeEnvelope(0, bytes) : bytes;
  const path = protocol === 'prpc' ? prpcPath : `/${method.parent.typeName}/${method.name}`;
  const headers = { 'content-type': CONTENT_TYPES[protocol], 'content-length': body.length };
  const send = (stream: NodeJS.WritableStream): Promise<unknown> =>
    new Promise((sent) => {
      stream.on('error', sent);
      if (isCutShort) stream.write(body.subarray(0, -1), sent);
      else stream.end(body, () => sent(null));
    }).then(untilCancelled);

  const socket = open(way === 'closes HTTP/1.1' ? 'http/1.1' : 'h2');
  try {
    await once(socket, 'encrypted' in socket ? 'secureConnect' : 'connect');
    if (way === 'closes HTTP/1.1')
      return void (await send(request({ createConnection: () => socket, method: 'POST', path, headers })));
    const session = connect('http://localhost', { createConnection: () => socket }).on('error', () => undefined);
    const cancel = new AbortController();
    await send(session.request({ ':method': 'POST', ':path': path, ...headers }, { signal: cancel.signal }));
    if (way === 'resets its stream') {
      cancel.abort();
      await new Promise((done) => session.ping(done));
    }
    session.destroy(undefined, constants.NGHTTP2_CANCEL);
  } finally {
    socket.destroy();
  }
}
