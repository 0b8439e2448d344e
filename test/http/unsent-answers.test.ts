import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { createClient } from '@connectrpc/connect';
import { createConnectTransport, createGrpcTransport, createGrpcWebTransport } from '@connectrpc/connect-node';
import { expect, it, onTestFinished, vi } from 'vitest';
import { KMS } from '../../gen/dstack/kms/v1/kms_pb.ts';
import type { Shares } from '../../src/http/caller/shares.ts';
import { listenTcp } from '../../src/http/listen/tcp.ts';
import { bindMethod } from '../support/http/bindings.ts';
import { baseUrlOf, get, handlerOf, post, raw, RawClient } from '../support/http/fixture.ts';

const MIB = 1024 * 1024;
const TEXT = 'abcdefg"'.repeat((9 * MIB) / 8);
const PATH = '/dstack.kms.v1.KMS/GetTempCaCert';
const EMPTY_ENVELOPE = Buffer.alloc(5);
const PATIENT = { timeout: 30_000 };

async function serve(text: (call: number) => string = () => TEXT) {
  let [calls, answers, budget] = [0, 0, null as Shares | null];
  const handler = handlerOf({
    bindings: [bindMethod(KMS.method.getTempCaCert, () => ({ caCert: text(calls++) }))],
    audit: () => void answers++,
    watchShares: (resource, shares) => void (resource === 'body_bytes' && (budget = shares)),
  });
  const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler });
  onTestFinished(() => listener.stop(0));
  const reader = (...request: readonly (string | Uint8Array)[]) => {
    const { socket } = new RawClient(listener).send(...request);
    onTestFinished(() => void socket.destroy());
    return socket.pause();
  };
  return {
    listener,
    reader,
    usage: () => budget?.usage,
    called: (count: number) => vi.waitFor(() => expect(answers).toBe(count), PATIENT),
    emptied: () => vi.waitFor(() => expect(budget?.usage.unattested).toBe(0), PATIENT),
  };
}

it.each([
  ['prpc', 200, [get('/prpc/GetTempCaCert?json')]],
  ['prpc in protobuf', 20, post('/prpc/GetTempCaCert', '')],
  ['Connect', 5, post(PATH, '{}', 'Content-Type: application/json')],
  ['gRPC-Web', 5, post(PATH, EMPTY_ENVELOPE, 'Content-Type: application/grpc-web+proto')],
])(
  'slow readers of one large answer over %s hold one copy, which counts until they leave',
  async (_, count, request) => {
    const { reader, called, usage, emptied } = await serve();
    const readers = Array.from({ length: count }, () => reader(...request));
    await called(count);
    expect(usage()?.refused).toBe(0);
    expect(usage()?.unattested).toBeGreaterThan(9 * MIB);
    expect(usage()?.unattested).toBeLessThan(17 * MIB);
    for (const socket of readers) socket.destroy();
    await emptied();
  },
);

it.each(['application/grpc', 'application/grpc+json'])('so do streams of HTTP/2 with %s', async (type) => {
  const { listener, called, usage, emptied } = await serve();
  const session = connectHttp2(baseUrlOf(listener));
  const message = type.endsWith('json') ? Buffer.from('\0\0\0\0\x02{}') : EMPTY_ENVELOPE;
  for (let call = 0; call < 5; call++)
    session
      .request({ ':method': 'POST', ':path': PATH, 'content-type': type })
      .on('error', () => undefined)
      .end(message);
  await called(5);
  expect(usage()?.refused).toBe(0);
  expect(usage()?.unattested).toBeGreaterThan(9 * MIB);
  expect(usage()?.unattested).toBeLessThan(13 * MIB);
  session.destroy();
  await emptied();
});

it('the Connect library encodes one large answer in each turn of the event loop', async () => {
  const turns: number[] = [];
  let turn = 0;
  let ticking = setImmediate(function tick() {
    turn++;
    ticking = setImmediate(tick);
  });
  onTestFinished(() => clearImmediate(ticking));
  let resolve: (answer: { caCert: string }) => void;
  const promise = new Promise<{ caCert: string }>((settle) => (resolve = settle));
  let waiting = 0;
  const together = bindMethod(KMS.method.getTempCaCert, () => {
    if (++waiting === 3) resolve({ caCert: 'a'.repeat(MIB) });
    return promise;
  });
  const handler = handlerOf({ bindings: [together], audit: () => void turns.push(turn) });
  const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler });
  onTestFinished(() => listener.stop(0));
  const client = createClient(KMS, createGrpcTransport({ baseUrl: baseUrlOf(listener) }));
  await Promise.all([1, 2, 3].map(() => client.getTempCaCert({})));
  expect(new Set(turns).size).toBe(3);
});

it('different answers fill the share of their peer, who is told so, and of nobody else', async () => {
  const { listener, reader, called, usage } = await serve((call) => `${call}${TEXT}`);
  for (let count = 0; count < 3; count++) reader(get('/prpc/GetTempCaCert?json'));
  await called(3);
  const refusal = await raw(listener, get('/prpc/GetTempCaCert?json'));
  expect([refusal.status, JSON.parse(refusal.body).code]).toEqual([429, 'RESOURCE_EXHAUSTED']);
  expect(usage()?.unattested).toBeLessThanOrEqual(32 * MIB);
  expect((await raw(listener, get('/health'))).status).toBe(200);
  const other = new RawClient(listener, '127.0.0.2').send(get('/prpc/GetTempCaCert?json'));
  expect((await once(other.socket, 'data'))[0]).toMatch(/^HTTP\/1.1 200/);
  other.socket.destroy();
});

it('pipelined answers count, and are given back although they never get their turn', async () => {
  const { reader, called, usage, emptied } = await serve((call) => (call === 0 ? TEXT : 'a'.repeat(100_000)));
  const socket = reader(get('/prpc/GetTempCaCert?json').repeat(11));
  await called(11);
  expect(usage()?.unattested).toBeGreaterThan((TEXT.length * 9) / 8 + 1_000_000);
  socket.destroy();
  await emptied();
});

it('every protocol delivers a large answer whole, and a changed one as it is now', async () => {
  const text = (call: number): string => `${call} \u00e9 ${'"\n'.repeat(100_000)}`;
  const { listener, emptied } = await serve(text);
  const baseUrl = baseUrlOf(listener);
  let call = 0;
  for (const useBinaryFormat of [true, false])
    for (const transport of [
      createGrpcTransport({ baseUrl, useBinaryFormat }),
      ...(['1.1', '2'] as const).flatMap((httpVersion) => [
        createGrpcWebTransport({ baseUrl, useBinaryFormat, httpVersion }),
        createConnectTransport({ baseUrl, useBinaryFormat, httpVersion }),
      ]),
    ])
      expect((await createClient(KMS, transport).getTempCaCert({})).caCert === text(call++)).toBe(true);
  const unusual = { method: 'POST', headers: { 'content-type': 'application/json;charset=UTF-8' }, body: '{}' };
  expect(await (await fetch(baseUrl + PATH, unusual)).json()).toEqual({ caCert: text(call++) });
  expect(await (await fetch(`${baseUrl}/prpc/GetTempCaCert?json`)).json()).toMatchObject({ ca_cert: text(call) });
  expect((await fetch(`${baseUrl}/prpc/GetTempCaCert?json`, { method: 'HEAD' })).status).toBe(200);
  await emptied();
});
