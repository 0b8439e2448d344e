// The order and the bound of a graceful stop. mutual-tls-cuts.test.ts stops servers under load.
import { once } from 'node:events';
import * as http2 from 'node:http2';
import * as https from 'node:https';
import { type AddressInfo, connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout as delay, setImmediate } from 'node:timers/promises';
import * as nodeTls from 'node:tls';
import * as grpc from '@grpc/grpc-js';
import { describe, expect, it } from 'vitest';
import { cleanups } from '../support/cleanups.ts';
import { application, ORDERS, PAYMENTS } from '../support/sdk/svid-agent.ts';
import { HTTP2, HTTPS, listen, serve, TLS, until } from '../support/sdk/tls-protocols.ts';

const LONG = { timeoutMs: 50_000 };

it.each([HTTPS, HTTP2])('an accepted call of $name can still call a peer, and no caller is new', async (protocol) => {
  const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
  const other = await serve(protocol, orders.tls, [PAYMENTS]);
  const server = payments.tls.secure(http2.createSecureServer({ allowHTTP1: true }), [ORDERS]);
  const port = await listen(server);
  const answer = protocol.call(orders.tls, [PAYMENTS], port);
  const [, response] = await once(server, 'request');

  const stopped = payments.tls.shutdown(LONG);
  expect([payments.tls.ready, server.listening]).toEqual([false, false]);
  await expect(protocol.call(orders.tls, [PAYMENTS], port)).rejects.toThrow();
  response.end(await protocol.call(payments.tls, [ORDERS], other.port));
  expect([await answer, await stopped, payments.tls.expires_at]).toEqual([PAYMENTS, true, null]);
  await expect(protocol.call(payments.tls, [ORDERS], other.port)).rejects.toThrow();
});

it.each([HTTPS, HTTP2, TLS])('a call of $name that has only begun to connect finishes', async (protocol) => {
  const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
  const { port } = await serve(protocol, payments.tls, [ORDERS]);
  const answer = protocol.call(orders.tls, [PAYMENTS], port);
  const stopped = orders.tls.shutdown(LONG);
  await setImmediate();
  await expect(TLS.call(orders.tls, [PAYMENTS], port)).rejects.toMatchObject({ code: 'NOT_READY' });
  expect([await answer, await stopped]).toEqual([ORDERS, true]);
});

it('an answer that waits for a slow reader arrives whole', async () => {
  const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
  const server = https.createServer((_request, response) => response.end(Buffer.alloc(2 ** 24)));
  const port = await listen(payments.tls.secure(server, [ORDERS]));
  const [response] = await once(
    https.get({ host: '127.0.0.1', port, ...orders.tls.clientOptions([PAYMENTS]) }),
    'response',
  );
  const stopped = payments.tls.shutdown(LONG);
  expect([(await text(response)).length, await stopped]).toEqual([2 ** 24, true]);
});

it('what is open when the time is over is cut, also before its handshake', async () => {
  const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
  const server = payments.tls.secure(nodeTls.createServer(), [ORDERS]);
  const place = { host: '127.0.0.1', port: await listen(server) };
  const download = text(orders.tls.connect(place, [PAYMENTS])).catch((error: unknown) => error);
  await once(server, 'secureConnection');
  const silent = text(connect(place));
  await once(server, 'connection');
  expect(await payments.tls.shutdown({ timeoutMs: 30 })).toBe(false);
  expect([await download, await silent]).toMatchObject([{ code: 'ECONNRESET' }, '']);
});

it('a server that is handed its connections takes none any more', async () => {
  const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
  const server = payments.tls.secure(nodeTls.createServer(), [ORDERS]);
  const front = createServer((socket) => server.emit('connection', socket)).listen(0, '127.0.0.1');
  cleanups.push(() => void front.close());
  await once(front, 'listening');
  const { port } = front.address() as AddressInfo;
  const open = orders.tls.connect({ host: '127.0.0.1', port }, [PAYMENTS]).resume();
  (await once(server, 'secureConnection'))[0].resume();
  const [stopped, refusal] = [payments.tls.shutdown(LONG), once(server, 'tlsClientError')];
  await expect(TLS.call(orders.tls, [PAYMENTS], port)).rejects.toThrow();
  open.end();
  expect([(await refusal)[0].code, await stopped]).toEqual(['NOT_READY', true]);
});

describe.each(['server', 'client'] as const)('with grpc-js, the %s', (side) => {
  async function pair(wait: () => Promise<unknown>) {
    const ends = { server: await application(PAYMENTS), client: await application(ORDERS) };
    const [path, same] = ['/test.Echo/Echo', (bytes: Buffer): Buffer => bytes];
    const server = new grpc.Server();
    const calls: grpc.ServerUnaryCall<Buffer, Buffer>[] = [];
    const echo: grpc.handleUnaryCall<Buffer, Buffer> = (call, answer) => {
      calls.push(call);
      void wait().then(() => answer(null, call.request));
    };
    server.register(path, echo, same, same, 'unary');
    const port = await listen(ends.server.tls.grpcListener(grpc, server, [ORDERS]));
    const credentials = ends.client.tls.grpcCredentials(grpc, [PAYMENTS]);
    const client = new grpc.Client(`127.0.0.1:${port}`, credentials, { 'grpc.enable_http_proxy': 0 });
    cleanups.push(() => void [client.close(), server.forceShutdown()]);
    const status = (): Promise<grpc.status> =>
      new Promise((resolve) => {
        client.makeUnaryRequest(path, same, same, Buffer.of(1), (error) => resolve(error?.code ?? grpc.status.OK));
      });
    return { tls: ends[side].tls, calls, status };
  }

  it('stops under load, and every accepted call finishes', async () => {
    const { tls, calls, status } = await pair(() => delay(10));
    const load = { isOn: true, statuses: [] as grpc.status[] };
    const callers = Array.from({ length: 20 }, async (_, index) => {
      for (; load.isOn; await delay(index % 4)) load.statuses.push(await status());
    });
    await until(() => calls.length > 100);
    expect(await tls.shutdown(LONG)).toBe(true);
    load.isOn = false;
    await Promise.all(callers);
    const answered = load.statuses.filter((code) => code !== grpc.status.UNAVAILABLE);
    expect(answered).toEqual(calls.map(() => grpc.status.OK));
  });

  it('cuts a call that is open after the time, which both sides hear', async () => {
    const { tls, calls, status } = await pair(() => new Promise(() => {}));
    const outcome = status();
    await until(() => calls.length > 0);
    expect([await tls.shutdown({ timeoutMs: 30 }), await outcome]).toEqual([false, grpc.status.UNAVAILABLE]);
    await until(() => calls[0]?.cancelled);
  });
});

it('a wrong time stops nothing', async () => {
  const { tls } = await application(PAYMENTS);
  await expect(tls.shutdown({ timeoutMs: -1 })).rejects.toThrow(TypeError);
  expect(tls.ready).toBe(true);
});
