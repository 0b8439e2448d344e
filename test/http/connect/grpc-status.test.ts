// Errors as grpc-js sees them.
import { readFileSync } from 'node:fs';
import { gzipSync } from 'node:zlib';
import { Client, compressionAlgorithms, credentials, Metadata, status, type StatusObject } from '@grpc/grpc-js';
import { encodeEnvelope } from '@connectrpc/connect/protocol';
import { describe, expect, it, onTestFinished } from 'vitest';
import { SpiffeWorkloadAPI } from '../../../gen/spiffe/workload/workload_pb.ts';
import { ANONYMOUS } from '../../../src/http/access.ts';
import { grpcMessage } from '../../../src/http/connect/refusals.ts';
import type { RequestHandler } from '../../../src/http/connection.ts';
import { listenUnix } from '../../../src/http/listen/unix.ts';
import { bindStream } from '../../support/http/bindings.ts';
import { ServiceError } from '../../../src/lib/errors/service-error.ts';
import { GET_KEY_PATH, handlerOf, KEY, post, raw, RawClient, socketPath } from '../../support/http/fixture.ts';

const SERVICE_CONFIG = readFileSync(
  new URL('../../../deploy/kms/balancer/grpc-service-config.json', import.meta.url),
  'utf8',
).replace('"0.5s"', '"0.01s"');
const TEXT = 'failed: a/b?c=d&e, "100%" of é\n😀';
const envelope = (message: Uint8Array): Uint8Array => encodeEnvelope(0, message);
const same = (bytes: Buffer): Buffer => bytes;

async function serve(handler: RequestHandler) {
  const path = socketPath();
  const listener = await listenUnix({ path }, { handler, peerCredentials: null });
  onTestFinished(() => listener.stop(0));
  return { path, listener };
}

it('the refusal of an encoding lists those that are accepted', async () => {
  const client = new Client(`unix://${(await serve(handlerOf({}, () => KEY))).path}`, credentials.createInsecure(), {
    'grpc.default_compression_algorithm': compressionAlgorithms.deflate,
  });
  onTestFinished(() => client.close());
  const error = await new Promise<StatusObject | null>((resolve) =>
    client.makeUnaryRequest(GET_KEY_PATH, same, same, Buffer.alloc(0), resolve),
  );
  expect([error?.code, error?.metadata.get('grpc-accept-encoding').join()]).toEqual([status.UNIMPLEMENTED, 'gzip,br']);
});

describe.each(['identity', 'gzip'] as const)('with the encoding %s', (encoding) => {
  /** Resolves to the status of a call, and to what came before it. */
  async function call(handler: RequestHandler, method: string) {
    const client = new Client(`unix://${(await serve(handler)).path}`, credentials.createInsecure(), {
      'grpc.default_compression_algorithm': compressionAlgorithms[encoding],
      'grpc.service_config': JSON.stringify({ methodConfig: JSON.parse(SERVICE_CONFIG).methodConfig }),
    });
    onTestFinished(() => client.close());
    const stream = client.makeServerStreamRequest(method, same, same, Buffer.alloc(0), new Metadata());
    const before: string[] = [];
    for (const event of ['metadata', 'data']) stream.on(event, () => before.push(event));
    const { code, details, metadata } = await new Promise<StatusObject>((resolve) =>
      stream.on('status', resolve).on('error', () => undefined),
    );
    return { code, details, before, hasDetail: metadata.get('grpc-status-details-bin').length === 1 };
  }

  it('a call is retried through an outage', async () => {
    const encodings: unknown[] = [];
    const handler = handlerOf({}, (_, context) => {
      if (encodings.push(context.requestHeader.get('grpc-encoding') ?? 'identity') < 3)
        throw new ServiceError('NOT_READY', 'starting');
      return KEY;
    });
    expect(await call(handler, GET_KEY_PATH)).toMatchObject({ code: status.OK });
    expect(encodings).toEqual([encoding, encoding, encoding]);
  });

  it('an error comes without headers before it, and reads as it was written', async () => {
    const handler = handlerOf({}, () => {
      throw new ServiceError('KEY_NOT_FOUND', TEXT);
    });
    const expected = { code: status.NOT_FOUND, details: TEXT, before: [], hasDetail: true };
    expect(await call(handler, GET_KEY_PATH)).toEqual(expected);
  });

  it.each([0, 1])('so does the error of a stream after %i messages', async (count) => {
    const stream = bindStream(SpiffeWorkloadAPI.method.fetchX509SVID, async function* () {
      if (count > 0) yield {};
      throw new ServiceError('NOT_READY', TEXT);
    });
    const procedure = 'SpiffeWorkloadAPI/FetchX509SVID';
    const handler = handlerOf({ streams: [stream], access: new Map([[procedure, ANONYMOUS]]) });
    const before = count === 0 ? [] : ['metadata', 'data'];
    const expected = { code: status.UNAVAILABLE, details: TEXT, before, hasDetail: true };
    expect(await call(handler, `/${procedure}`)).toEqual(expected);
  });

  it('a call for which there is no room is refused without headers', async () => {
    const handler = handlerOf({ limits: { bufferedBodies: 8192 } });
    expect(await call(handler, GET_KEY_PATH)).toMatchObject({ code: status.RESOURCE_EXHAUSTED, before: [] });
  });

  it.each(['dstack.kms.v1.KMS/Later', 'envoy.service.secret.v3.SecretDiscoveryService/StreamSecrets'])(
    '%s is unimplemented',
    async (method) => {
      const details = `this listener has no method ${method}`;
      const expected = { code: status.UNIMPLEMENTED, details, before: [] };
      expect(await call(handlerOf(), `/${method}`)).toMatchObject(expected);
    },
  );
});

it('gRPC-Web learns of an unknown method too, and other requests are answered as before', async () => {
  const { listener } = await serve(handlerOf());
  const answer = (path: string, type: string) => raw(listener, ...post(path, '', `Content-Type: application/${type}`));
  expect(await answer('/a.B/C', 'grpc-web+proto')).toMatchObject({ status: 200, headers: { 'grpc-status': '12' } });
  for (const type of ['json', 'proto', 'grpc']) expect((await answer('/a.B/C', type)).status).toBe(404);
  expect((await answer('/a/b/C', 'grpc-web')).status).toBe(404);
  expect((await answer('/prpc/Later', 'grpc-web')).body).toContain('Service not found: Later');
});

it('a message keeps printable ASCII but for % and outer spaces', () => {
  expect(grpcMessage(' a: b/c 5%\x7f\té ')).toBe('%20a: b/c 5%25%7F%09%C3%A9%20');
});

describe('a call in gRPC-Web', () => {
  const KIB = 1024;
  const WATCH = '/grpc.health.v1.Health/Watch';
  const GZIP = 'Grpc-Encoding: gzip';
  const EMPTY = envelope(Buffer.alloc(0));
  /** One peer has a quarter of the budget, and a request counts as 16 KiB at least. */
  const peerHas = (kib: number) => ({ limits: { bufferedBodies: 4 * kib * KIB } });

  /** All that the server sends, wherever it puts the status. */
  async function sent(handler: RequestHandler, path: string, body: Uint8Array, ...headers: string[]): Promise<string> {
    const request = post(path, body, 'Content-Type: application/grpc-web+proto', 'Connection: close', ...headers);
    return (await new RawClient((await serve(handler)).listener).send(...request).untilClosed()).replaceAll('%20', ' ');
  }

  it.each<[string, status, Uint8Array, string[]]>([
    ['incomplete envelope', status.INVALID_ARGUMENT, EMPTY.with(4, 1), []],
    ['extra input message', status.UNIMPLEMENTED, Buffer.concat([EMPTY, EMPTY]), []],
    ['do not know how to decompress', status.INTERNAL, EMPTY.with(0, 1), []],
    ['not compressed with gzip', status.INVALID_ARGUMENT, envelope(KEY).with(0, 1), [GZIP]],
    [
      'too many requests in progress',
      status.RESOURCE_EXHAUSTED,
      envelope(gzipSync(Buffer.alloc(50 * KIB))).with(0, 1),
      [GZIP],
    ],
  ])('is refused with "%s"', async (text, code, body, headers) => {
    const answer = await sent(handlerOf(peerHas(40)), GET_KEY_PATH, body, ...headers);
    expect(answer).toContain(text);
    expect(answer).toContain(`grpc-status: ${code}\r\n`);
  });

  it.each([30, 256])('is refused when its answer of %i KiB has no room', async (size) => {
    const answer = (kib: number) =>
      sent(
        handlerOf(peerHas(kib), () => Buffer.alloc(size * KIB)),
        GET_KEY_PATH,
        EMPTY,
      );
    expect(await answer(1024)).toContain('grpc-status: 0');
    expect(await answer(24)).toMatch(/^HTTP\/1.1 429 .*too many answers are unread/s);
  });

  it('is broken off when a message of its stream has no room', async () => {
    const stream = bindStream(SpiffeWorkloadAPI.method.fetchX509SVID, async function* () {
      yield { svids: [{ x509Svid: Buffer.alloc(30 * KIB) }] };
    });
    const procedure = 'SpiffeWorkloadAPI/FetchX509SVID';
    const access = new Map([[procedure, ANONYMOUS]]);
    const answer = (kib: number) =>
      sent(handlerOf({ ...peerHas(kib), streams: [stream], access }), `/${procedure}`, EMPTY);
    expect(await answer(80)).toContain('grpc-status: 0');
    expect(await answer(24)).toBe('');
  });

  it('opens no stream whose request has no room', async () => {
    const answer = await sent(handlerOf(peerHas(16)), WATCH, envelope(Buffer.alloc(16 * KIB)));
    expect(answer).toContain('too many requests in progress');
    expect(answer).toContain(`grpc-status: ${status.RESOURCE_EXHAUSTED}\r\n`);
  });

  it('opens no stream whose deadline has passed', async () => {
    const answer = await sent(handlerOf(), WATCH, EMPTY, 'Grpc-Timeout: 0m');
    expect(answer).toContain('the client has gone');
    expect(answer).toContain(`grpc-status: ${status.DEADLINE_EXCEEDED}\r\n`);
  });
});
