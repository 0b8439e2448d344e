import { Code, createClient } from '@connectrpc/connect';
import {
  compressionGzip,
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
} from '@connectrpc/connect-node';
import { expect, it, onTestFinished } from 'vitest';
import { KMS } from '../../../gen/dstack/kms/v1/kms_pb.ts';
import type { Access } from '../../../src/http/access.ts';
import { listenTcp } from '../../../src/http/listen/tcp.ts';
import { createRequestHandler } from '../../../src/http/request-handler.ts';
import { baseUrlOf, fixture, KEY } from '../../support/http/fixture.ts';

/** Rules that cannot be read the first time, so that the Connect library is not ready for the first request. */
class BrokenOnce extends Map<string, Access> {
  #isBroken = true;

  override get(procedure: string): Access | undefined {
    if (!this.#isBroken) return super.get(procedure);
    this.#isBroken = false;
    throw new Error('EMFILE');
  }
}

it.each([
  ['Connect', createConnectTransport],
  ['gRPC', createGrpcTransport],
  ['gRPC-Web', createGrpcWebTransport],
])('a Connect library that could not be loaded for one request of %s is loaded for the next', async (_, transport) => {
  const { options } = fixture();
  const handler = createRequestHandler({ ...options, access: new BrokenOnce(options.access) });
  const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler });
  onTestFinished(() => listener.stop(0));
  const client = createClient(
    KMS,
    transport({
      httpVersion: '2',
      baseUrl: baseUrlOf(listener),
      sendCompression: compressionGzip,
      compressMinBytes: 0,
    }),
  );
  await expect(client.getKey({ name: 'a' })).rejects.toMatchObject({ code: Code.Unavailable });
  expect(Buffer.from((await client.getKey({ name: 'a' })).key)).toEqual(KEY);
});
