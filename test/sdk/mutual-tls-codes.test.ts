// Which code a failure has, for the rules by which clients retry.
import { once } from 'node:events';
import * as http2 from 'node:http2';
import * as https from 'node:https';
import { connect, createServer } from 'node:net';
import type { Readable } from 'node:stream';
import type { Server as TlsServer } from 'node:tls';
import { text } from 'node:stream/consumers';
import { setTimeout as delay, setImmediate } from 'node:timers/promises';
import { type Client, Code, createClient, type Transport } from '@connectrpc/connect';
import {
  connectNodeAdapter,
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
} from '@connectrpc/connect-node';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { GuestAgent } from '../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import type { MutualTls } from '../../sdk/typescript/src/index.ts';
import { application, CA, newCa, ORDERS, PAYMENTS, STRANGER } from '../support/sdk/svid-agent.ts';
import { listen, PROTOCOLS, serve, until } from '../support/sdk/tls-protocols.ts';

interface Place {
  readonly baseUrl: string;
  readonly nodeOptions: ReturnType<MutualTls['clientOptions']>;
}

const TRANSPORTS: [string, (place: Place) => Transport][] = [
  ['Connect over HTTP/1.1', (place) => createConnectTransport({ ...place, httpVersion: '1.1' })],
  ['Connect over HTTP/2', (place) => createConnectTransport({ ...place, httpVersion: '2' })],
  ['gRPC-Web over HTTP/1.1', (place) => createGrpcWebTransport({ ...place, httpVersion: '1.1' })],
  ['gRPC', (place) => createGrpcTransport(place)],
];

describe.each(TRANSPORTS)('a call by %s', (_name, transport) => {
  /** The server answers `version`. It never finishes `info`, of which it may send the headers. */
  async function pair({ admits = ORDERS, expects = PAYMENTS, sendsHeaders = false } = {}) {
    const [server, client] = [await application(PAYMENTS), await application(ORDERS)];
    const adapter = connectNodeAdapter({ routes: (router) => router.service(GuestAgent, { version: () => ({}) }) });
    const listener = http2.createSecureServer({ allowHTTP1: true }, (request, response) => {
      if (request.url.endsWith('/Version')) return adapter(request, response);
      if (sendsHeaders) response.writeHead(200, { 'content-type': request.headers['content-type'] }).write('\0');
      request.resume().on('end', () => listener.emit('hanging'));
    });
    const baseUrl = `https://127.0.0.1:${await listen(server.tls.secure(listener, [admits]))}`;
    const nodeOptions = client.tls.clientOptions([expects]);
    const rpc: Client<typeof GuestAgent> = createClient(GuestAgent, transport({ baseUrl, nodeOptions }));
    return { server, client, listener, rpc };
  }

  describe.each(['server', 'client'] as const)('is unavailable if the %s', (side) => {
    it.each([false, true])('cuts it (after the headers: %s)', async (sendsHeaders) => {
      const ends = await pair({ sendsHeaders });
      await ends.rpc.version({});
      // The connection returns to the pool.
      await setImmediate();
      const failure = ends.rpc.info({}).catch((error: unknown) => error);
      await once(ends.listener, 'hanging');
      await ends.rpc.version({});
      ends[side].tls.close();
      expect(await failure).toMatchObject({ code: Code.Unavailable });
    });

    it('has no certificate', async () => {
      const ends = await pair();
      ends[side].agent.refuse('permission_denied');
      await until(() => !ends[side].tls.ready);
      await expect(ends.rpc.version({})).rejects.toMatchObject({ code: Code.Unavailable });
    });
  });

  it('is unavailable if the server cuts the first call of a connection near its end', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] });
    onTestFinished(() => void vi.useRealTimers());
    const { server, listener, rpc } = await pair();
    const failure = rpc.info({}).catch((error: unknown) => error);
    await once(listener, 'hanging');
    vi.advanceTimersByTime(59 * 60_000);
    server.tls.close();
    expect(await failure).toMatchObject({ code: Code.Unavailable });
  });

  it('is answered or unavailable while the server stops under load', async () => {
    const { server, rpc } = await pair();
    const load = { isOn: true, answers: 0, failures: new Set<string>() };
    const callers = Array.from({ length: 20 }, async (_, index) => {
      while (load.isOn) {
        await rpc.version({}).then(
          () => load.answers++,
          (error) => error.code === Code.Unavailable || load.failures.add(String(error)),
        );
        await delay(index % 4);
      }
    });
    await until(() => load.answers > 100);
    expect(await server.tls.shutdown({ timeoutMs: 50_000 })).toBe(true);
    load.isOn = false;
    await Promise.all(callers);
    expect([...load.failures]).toEqual([]);
  });

  it('is unavailable if the agent has hung up, and keeps the codes of the SDK as its causes', async () => {
    const { client, rpc } = await pair();
    client.agent.refuse('permission_denied');
    await until(() => client.errors.length === 1);
    client.agent.crash();
    await until(() => client.errors.length === 2);
    const cause = { name: 'DstackError', code: 'NOT_READY', cause: { code: 'UNREACHABLE' } };
    await expect(rpc.version({})).rejects.toMatchObject({ code: Code.Unavailable, cause });
  });

  it.each([{ admits: STRANGER }, { expects: STRANGER }])('is not unavailable for a refusal: %o', async (peers) => {
    const { rpc } = await pair(peers);
    for (let call = 0; call < 5; call++)
      await expect(rpc.version({})).rejects.toSatisfy(({ code }) => code > 0 && code !== Code.Unavailable);
  });
});

it.each(['server', 'client'] as const)('other clients of HTTP/1.1 get ECONNRESET if the %s cuts', async (side) => {
  const ends = { server: await application(PAYMENTS), client: await application(ORDERS) };
  const server = https.createServer((_request, response) => response.write('row'));
  const port = await listen(ends.server.tls.secure(server, [ORDERS]));
  const [response] = await once(
    https.get({ host: '127.0.0.1', port, ...ends.client.tls.clientOptions([PAYMENTS]) }),
    'response',
  );
  ends[side].tls.close();
  await expect(text(response)).rejects.toMatchObject({ code: 'ECONNRESET' });
});

it.each([1, 2])('a cut of HTTP/%i is an error behind a proxy that turns a reset into an end', async (version) => {
  const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
  const server = http2.createSecureServer({ allowHTTP1: true }, (_request, response) => response.write('row'));
  const target = await listen(payments.tls.secure(server, [ORDERS]));
  const proxy = createServer((front) => {
    const back = connect(target, '127.0.0.1').on('error', () => front.end());
    front
      .on('error', () => back.destroy())
      .pipe(back)
      .pipe(front);
  });
  const [url, options] = [
    `https://127.0.0.1:${await listen(proxy as TlsServer)}`,
    orders.tls.clientOptions([PAYMENTS]),
  ];
  const body: Readable =
    version === 2 ? http2.connect(url, options).request() : (await once(https.get(url, options), 'response'))[0];
  await once(body, 'data');
  payments.tls.close();
  await expect(once(body, 'end')).rejects.toMatchObject({ code: version === 2 ? 'ETIMEDOUT' : 'ECONNRESET' });
});

it.each(PROTOCOLS)('a server of $name says why it refuses a caller of an unknown CA', async (protocol) => {
  const ca = newCa();
  const [payments, orders] = [await application(PAYMENTS), await application(ORDERS, { ca, bundle: [ca, CA] })];
  const { port, callers, refusals } = await serve(protocol, payments.tls, [ORDERS]);
  await expect(protocol.call(orders.tls, [PAYMENTS], port)).rejects.toThrow();
  await until(() => refusals.length > 0);
  const message = expect.stringMatching(/: (CERT_SIGNATURE_FAILURE|SELF_SIGNED_CERT_IN_CHAIN|UNABLE_TO_\w+)$/);
  expect([callers, refusals]).toMatchObject([[], [{ code: 'PEER_REFUSED', message }]]);
});
