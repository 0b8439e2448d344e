import { connect as connectHttp2 } from 'node:http2';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Listener } from '../../src/http/listen/listener.ts';
import { listenTcp } from '../../src/http/listen/tcp.ts';
import { GET_KEY_PATH, baseUrlOf, get, handlerOf, post, raw } from '../support/http/fixture.ts';

let listener: Listener;
beforeAll(async () => {
  const audit = (): never => {
    throw new Error('no space left on device');
  };
  listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler: handlerOf({ audit }) });
});
afterAll(() => listener.stop(0));

const JSON_TYPE = 'Content-Type: application/json';

// `later` is answered in a later tick, where no caller would catch an error; `missing` is refused.
it.each([
  ['a plain URL', get('/health'), 200],
  ['prpc', post('/prpc/GetKey?json', '{"name":"a"}').join(''), 200],
  ['prpc, later', post('/prpc/GetKey?json', '{"name":"later"}').join(''), 200],
  ['prpc, refused', post('/prpc/GetKey?json', '{"name":"missing"}').join(''), 400],
  ['Connect', post(GET_KEY_PATH, '{}', JSON_TYPE).join(''), 200],
  ['Connect, later', post(GET_KEY_PATH, '{"name":"later"}', JSON_TYPE).join(''), 200],
  ['Connect, refused', post(GET_KEY_PATH, '{"name":"missing"}', JSON_TYPE).join(''), 404],
  ['Connect, with another verb', get(GET_KEY_PATH), 405],
  ['an unknown method', get('/prpc/Nothing?json'), 400],
])('an audit record that cannot be written costs no answer over %s', async (_, request, status) => {
  expect((await raw(listener, request)).status).toBe(status);
});

it('an audit record that cannot be written costs no answer over gRPC, nor that of a request without a message', async () => {
  const client = connectHttp2(baseUrlOf(listener));
  const ask = (body: Buffer): Promise<unknown> =>
    new Promise((resolve) => {
      const stream = client.request({ ':method': 'POST', ':path': GET_KEY_PATH, 'content-type': 'application/grpc' });
      stream
        .on('trailers', (trailers) => resolve(trailers['grpc-status']))
        .on('response', (headers) => headers['grpc-status'] !== undefined && resolve(headers['grpc-status']));
      stream
        .on('error', () => undefined)
        .resume()
        .end(body);
    });
  expect(await ask(Buffer.alloc(5))).toBe('0');
  expect(await ask(Buffer.alloc(0))).not.toBe('0');
  client.destroy();
});
