import { setTimeout as delay } from 'node:timers/promises';
import { ConnectError, createClient } from '@connectrpc/connect';
import { createConnectTransport, createGrpcTransport, createGrpcWebTransport } from '@connectrpc/connect-node';
import { describe, expect, it, onTestFinished } from 'vitest';
import { KMS } from '../../gen/dstack/kms/v1/kms_pb.ts';
import { listenTcp } from '../../src/http/listen/tcp.ts';
import { createRequestHandler } from '../../src/http/request-handler.ts';
import { traceHeaders } from '../../src/lib/log/trace.ts';
import { bindMethod } from '../support/http/bindings.ts';
import { baseUrlOf, type Behaviour, fixture, get, handlerOf, KEY, raw, RawClient } from '../support/http/fixture.ts';

const traceId = '0af7651916cd43dd8448eb211c80319c';
const spanId = 'b7ad6b7169203331';
const traceparent = `00-${traceId}-${spanId}-01`;

async function serve(behaviour?: Behaviour) {
  const { options, audit } = fixture({}, behaviour);
  const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler: createRequestHandler(options) });
  onTestFinished(() => listener.stop(0));
  const call = (...headers: string[]) => raw(listener, get('/prpc/GetKey?name=a', ...headers));
  return { audit, call, baseUrl: baseUrlOf(listener) };
}

describe('request ids and traceparent', () => {
  it.each([
    ['gRPC', (baseUrl: string) => createGrpcTransport({ baseUrl })],
    ['gRPC-Web', (baseUrl: string) => createGrpcWebTransport({ baseUrl, httpVersion: '1.1' })],
    ['Connect', (baseUrl: string) => createConnectTransport({ baseUrl, httpVersion: '1.1' })],
    ['Connect on HTTP/2', (baseUrl: string) => createConnectTransport({ baseUrl, httpVersion: '2' })],
  ])('are logged and answered over %s, and a failed call gets an id', async (_, transport) => {
    const { audit, baseUrl } = await serve();
    const client = createClient(KMS, transport(baseUrl));
    let answered: string | null = null;
    await client.getKey(
      { name: 'a' },
      {
        headers: { 'x-request-id': 'r-1', traceparent },
        onHeader: (headers) => (answered = headers.get('x-request-id')),
      },
    );
    expect(answered).toBe('r-1');
    const { metadata } = ConnectError.from(await client.getKey({ name: 'broken' }).catch((error: unknown) => error));
    expect(metadata.get('x-request-id')).toMatch(/^[0-9a-f-]{36}$/);
    expect(audit).toMatchObject([{ requestId: 'r-1', traceId, spanId }, { requestId: metadata.get('x-request-id') }]);
  });

  it('are ignored when malformed', async () => {
    const { audit, call } = await serve();
    const parents = [
      traceparent.toUpperCase(),
      traceparent.replace('00', 'ff'),
      traceparent.replace(traceId, '0'.repeat(32)),
      traceparent.replace(spanId, '0'.repeat(16)),
      `${traceparent}-more`,
      `${traceparent}, ${traceparent}`,
    ];
    const ids = ['', 'a b', '"', '<i>', 'é', 'a'.repeat(129)];
    for (const [at, parent] of parents.entries()) {
      const { status, headers } = await call(`traceparent: ${parent}`, `x-request-id: ${ids[at]}`);
      expect([status, headers['x-request-id'], audit[at]?.traceId]).toEqual([200, undefined, undefined]);
    }
    await call(`traceparent: 01-${traceId}-${spanId}-01-later-version`);
    expect(audit.at(-1)).toMatchObject({ traceId });
  });

  it('stay with a call that waits for its turn', async () => {
    const seen: object[] = [];
    const binding = bindMethod(KMS.method.getKey, () => ({ key: Buffer.of(seen.push(traceHeaders())) }), {
      expensive: true,
    });
    const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler: handlerOf({ bindings: [binding] }) });
    onTestFinished(() => listener.stop(0));
    const ids = [[], ['x-request-id: a'], ['x-request-id: b'], []];
    const client = new RawClient(listener).send(ids.map((id) => get('/prpc/GetKey?name=a', ...id)).join(''));
    await client.answers(ids.length);
    expect(seen).toEqual([{}, { 'x-request-id': 'a' }, { 'x-request-id': 'b' }, {}]);
  });

  it('are passed on by their own call, until it ends', async () => {
    const during: object[] = [];
    const after: Promise<object>[] = [];
    const { call } = await serve(async () => {
      await delay(10);
      during.push(traceHeaders());
      after.push(delay(10).then(traceHeaders));
      return KEY;
    });
    const [first] = await Promise.all([call('X-Request-Id: one'), call(`traceparent: ${traceparent}`), call()]);
    expect(first.headers).toMatchObject({ 'x-request-id': 'one', 'content-type': 'application/json' });
    expect(new Set(during)).toEqual(new Set([{ 'x-request-id': 'one' }, { traceparent }, {}]));
    expect(await Promise.all(after)).toEqual([{}, {}, {}]);
  });
});
