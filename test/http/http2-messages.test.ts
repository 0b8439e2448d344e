import { once } from 'node:events';
import { connect, type OutgoingHttpHeaders } from 'node:http2';
import { text } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { listenTcp } from '../../src/http/listen/tcp.ts';
import { baseUrlOf, handlerOf } from '../support/http/fixture.ts';

async function request(headers: OutgoingHttpHeaders) {
  const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler: handlerOf() });
  const session = connect(baseUrlOf(listener)).on('error', () => undefined);
  onTestFinished(() => (session.destroy(), listener.stop(0)));
  return session.request(headers);
}

it.each([
  ['GET', 'OK'],
  ['HEAD', ''],
])('%s gets the common headers, its length and its request id, and no reset', async (method, body) => {
  const stream = await request({ ':method': method, ':path': '/health', 'x-request-id': 'r1' });
  const closed = once(stream, 'close');
  const [headers] = await once(stream, 'response');
  expect(headers).toMatchObject({
    ':status': 200,
    'content-length': '2',
    'x-frame-options': 'SAMEORIGIN',
    'x-request-id': 'r1',
    date: expect.any(String),
  });
  expect(await text(stream)).toBe(body);
  await closed;
  expect(stream.rstCode).toBe(0);
});

it('a client that expects 100 (Continue) is invited to send its body', async () => {
  const stream = await request({ ':method': 'POST', ':path': '/GetKey', expect: '100-continue' });
  await once(stream, 'continue');
  expect(await text(stream.end('{"path":"ab"}'))).toContain('"key":"6162"');
});

it.each([
  [417, { ':method': 'POST', ':path': '/GetKey', expect: 'more' }],
  [405, { ':method': 'CONNECT', ':authority': 'localhost:1' }],
])('status %i refuses %j', async (status, headers) => {
  const [answer] = await once(await request(headers), 'response');
  expect(answer[':status']).toBe(status);
});
