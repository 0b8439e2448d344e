import { EventEmitter, once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { createServer as createTlsServer, type Server as TlsServer, type TLSSocket } from 'node:tls';
import { promisify } from 'node:util';
import * as grpc from '@grpc/grpc-js';
import { afterEach, describe, expect, it, vi } from 'vitest';
import type { MutualTls } from '../../sdk/typescript/src/index.ts';
import { cleanups } from '../support/cleanups.ts';
import { failuresAcrossRenewals, FAKED, leaveTheDomain, serialOf } from '../support/sdk/renewals.ts';
import { application, newSvid, ORDERS, PAYMENTS, STRANGER } from '../support/sdk/svid-agent.ts';
import { listen, until } from '../support/sdk/tls-protocols.ts';

const encode = (text: string): Buffer => Buffer.from(text);
const ASK: grpc.MethodDefinition<string, string> = {
  path: '/test.Who/Ask',
  requestStream: false,
  responseStream: false,
  requestSerialize: encode,
  requestDeserialize: String,
  responseSerialize: encode,
  responseDeserialize: String,
};

type Call = grpc.ServerUnaryCall<string, string>;

interface Service {
  readonly server: grpc.Server;
  readonly listener: TlsServer;
  readonly port: number;
  readonly calls: Call[];
  readonly refusals: Error[];
}

/** It answers with the id of its caller, once `wait` has ended. */
async function serve(
  tls: MutualTls,
  peers: string[],
  wait = (_call: Call): Promise<unknown> => delay(2),
): Promise<Service> {
  const [calls, refusals]: [Call[], Error[]] = [[], []];
  const server = new grpc.Server();
  const ask: grpc.handleUnaryCall<string, string> = (call, answer) => {
    calls.push(call);
    const { app_id } = tls.peerOfCall(call);
    void wait(call).then(() => answer(null, app_id));
  };
  server.addService({ ask: ASK }, { ask });
  cleanups.push(() => server.forceShutdown());
  const listener = tls.grpcListener(grpc, server, peers).on('tlsClientError', (error) => refusals.push(error));
  return { server, listener, port: await listen(listener), calls, refusals };
}

function caller(
  port: number,
  credentials: grpc.ChannelCredentials,
  options: grpc.ChannelOptions = {},
  host = '127.0.0.1',
): (text?: string) => Promise<unknown> {
  const client = new grpc.Client(`${host}:${port}`, credentials, { 'grpc.enable_http_proxy': 0, ...options });
  cleanups.push(() => client.close());
  return (text = 'short') =>
    new Promise((resolve, reject) => {
      client.makeUnaryRequest(ASK.path, encode, String, text, (error, id) => (error ? reject(error) : resolve(id)));
    });
}

const UNAVAILABLE = { code: grpc.status.UNAVAILABLE };

afterEach(() => void vi.useRealTimers());

describe('@grpc/grpc-js', () => {
  it('gives a slow reader every message of a server that has stopped since', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const server = new grpc.Server();
    const rows = Array.from({ length: 100 }, (_, row) => String(row));
    const list: grpc.handleServerStreamingCall<string, string> = (call) => {
      for (const row of rows) call.write(row);
      call.end();
    };
    server.addService({ list: { ...ASK, responseStream: true } }, { list });
    const port = await listen(payments.tls.grpcListener(grpc, server, [ORDERS]));
    const credentials = orders.tls.grpcCredentials(grpc, [PAYMENTS]);
    const client = new grpc.Client(`127.0.0.1:${port}`, credentials, { 'grpc.enable_http_proxy': 0 });
    cleanups.push(() => client.close());
    const received: unknown[] = [];
    let isDrained = false;
    for await (const row of client.makeServerStreamRequest(ASK.path, encode, String, 'all')) {
      if (received.length === 0) isDrained = await payments.tls.shutdown().finally(() => delay(50));
      received.push(row);
    }
    expect([received, isDrained]).toEqual([rows, true]);
    expect(await orders.tls.shutdown(), 'the connection has ended').toBe(true);
  });

  it('loses no call through three renewals', async () => {
    vi.useFakeTimers(FAKED);
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const { port, listener } = await serve(payments.tls, [ORDERS]);
    const serials: string[] = [];
    listener.on('secureConnection', (socket) => serials.push(socket.getPeerCertificate().serialNumber));
    const ask = caller(port, orders.tls.grpcCredentials(grpc, [PAYMENTS]));
    const failures = await failuresAcrossRenewals([payments, orders], async () => expect(await ask()).toBe(ORDERS));
    expect(failures).toEqual([]);
    expect([new Set(serials).size, serials.at(-1)]).toEqual([4, serialOf(orders)]);
  });

  it('moves new calls to a new connection while a long one ends on the retired one', async () => {
    vi.useFakeTimers(FAKED);
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const gate = new EventEmitter();
    const { port, calls } = await serve(payments.tls, [ORDERS], ({ request }) =>
      request === 'long' ? once(gate, 'open') : delay(1),
    );
    const ask = caller(port, orders.tls.grpcCredentials(grpc, [PAYMENTS]));
    const long = ask('long');
    await until(() => calls.length === 1);
    vi.advanceTimersByTime(31 * 60_000);
    expect(await ask()).toBe(ORDERS);
    expect(calls[1]?.getPeer()).not.toBe(calls[0]?.getPeer());
    gate.emit('open');
    expect(await long).toBe(ORDERS);
  });

  it('retires the connection of a client without the SDK', async () => {
    vi.useFakeTimers(FAKED);
    const payments = await application(PAYMENTS);
    const { port, listener } = await serve(payments.tls, [ORDERS]);
    const { ca, key, cert } = newSvid(ORDERS).pem;
    const trust = { checkServerIdentity: () => undefined };
    const credentials = grpc.credentials.createSsl(encode(ca), encode(key), encode(cert), trust);
    const accepted = once(listener, 'secureConnection');
    expect(await caller(port, credentials, { 'grpc.ssl_target_name_override': 'payments' })()).toBe(ORDERS);
    const [socket] = (await accepted) as [TLSSocket];
    vi.advanceTimersByTime(46 * 60_000);
    await until(() => socket.destroyed);
  });

  it('refuses a third application as the client, before any handler', async () => {
    const [payments, stranger] = [await application(PAYMENTS), await application(STRANGER)];
    const { port, calls, refusals } = await serve(payments.tls, [ORDERS]);
    await expect(caller(port, stranger.tls.grpcCredentials(grpc, [PAYMENTS]))()).rejects.toMatchObject(UNAVAILABLE);
    await expect(caller(port, grpc.credentials.createInsecure())()).rejects.toMatchObject(UNAVAILABLE);
    expect([calls, refusals[0]]).toMatchObject([[], { code: 'PEER_REFUSED' }]);
  });

  it('refuses a third application as the server, also beside an open channel to it', async () => {
    vi.stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', '0');
    vi.spyOn(process, 'emitWarning').mockReturnValue();
    const [stranger, orders] = [await application(STRANGER), await application(ORDERS)];
    const { port, calls } = await serve(stranger.tls, [ORDERS]);
    expect(await caller(port, orders.tls.grpcCredentials(grpc, [STRANGER]))()).toBe(ORDERS);
    const refused = caller(port, orders.tls.grpcCredentials(grpc, [PAYMENTS]))();
    await expect(refused).rejects.toMatchObject(UNAVAILABLE);
    await expect(refused).rejects.toThrow('is not among the peers');
    expect(calls).toHaveLength(1);
  });

  it.each(['client', 'server'] as const)('fails an open call that the %s cuts', async (side) => {
    const ends = { server: await application(PAYMENTS), client: await application(ORDERS) };
    const { port, calls } = await serve(ends.server.tls, [ORDERS], () => new Promise(() => {}));
    const open = caller(port, ends.client.tls.grpcCredentials(grpc, [PAYMENTS]))().catch((error: unknown) => error);
    await until(() => calls.length === 1);
    await leaveTheDomain(ends[side]);
    expect(await open).toMatchObject(UNAVAILABLE);
    await until(() => calls[0]?.cancelled);
  });

  it('sends call credentials, and the host name for a gateway', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const { port, calls, listener } = await serve(payments.tls, [ORDERS]);
    const names: unknown[] = [];
    listener.on('secureConnection', (socket) => names.push(socket.servername));
    const token = grpc.credentials.createFromMetadataGenerator((_, give) => {
      const metadata = new grpc.Metadata();
      metadata.set('token', 'yes');
      give(null, metadata);
    });
    const credentials = orders.tls.grpcCredentials(grpc, [PAYMENTS]);
    await caller(port, credentials.compose(token))();
    await caller(port, credentials, {}, 'dns:///localhost')();
    await caller(port, credentials, { 'grpc.ssl_target_name_override': 'payments.example' })();
    expect([calls[0]?.metadata.get('token'), names]).toEqual([['yes'], [false, 'localhost', 'payments.example']]);
  });

  it('stops listening with tryShutdown, and lets an open call end', async () => {
    const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
    const gate = new EventEmitter();
    const { port, calls, server, listener } = await serve(payments.tls, [ORDERS], () => once(gate, 'open'));
    const open = caller(port, orders.tls.grpcCredentials(grpc, [PAYMENTS]))();
    await until(() => calls.length === 1);
    const stopped = promisify(server.tryShutdown.bind(server))();
    expect(listener.listening).toBe(false);
    gate.emit('open');
    expect(await open).toBe(ORDERS);
    await stopped;
  });

  it.each(['client', 'server'] as const)('lets open calls end in a graceful stop of the %s', async (side) => {
    const ends = { server: await application(PAYMENTS), client: await application(ORDERS) };
    const gate = new EventEmitter();
    const { port, calls } = await serve(ends.server.tls, [ORDERS], () => once(gate, 'open'));
    const ask = caller(port, ends.client.tls.grpcCredentials(grpc, [PAYMENTS]));
    const open = Promise.all([ask(), ask()]);
    await until(() => calls.length === 2);
    const stopped = ends[side].tls.shutdown();
    await delay(50);
    gate.emit('open');
    expect([await open, await stopped]).toEqual([[ORDERS, ORDERS], true]);
  });

  it('names no caller on a port that the application has bound itself', async () => {
    const { tls } = await application(PAYMENTS);
    const { server, calls } = await serve(tls, [ORDERS]);
    const port = await promisify(server.bindAsync.bind(server))('127.0.0.1:0', grpc.ServerCredentials.createInsecure());
    await expect(caller(port, grpc.credentials.createInsecure())()).rejects.toThrow();
    expect(() => tls.peerOfCall(calls[0] as Call)).toThrow(expect.objectContaining({ code: 'PEER_REFUSED' }));
  });

  it('refuses a module that lacks what it needs, and a missing peer', async () => {
    const { tls } = await application(PAYMENTS);
    const old = { ...grpc, ChannelCredentials: { createInsecure: () => ({}) }, ServerInterceptingCall: Object };
    expect(() => tls.grpcCredentials(old, [ORDERS])).toThrow('1.13 or later');
    expect(() => tls.grpcListener(old, new grpc.Server(), [ORDERS])).toThrow('1.14 or later');
    expect(() => tls.grpcListener(grpc, {}, [ORDERS])).toThrow('new grpc.Server()');
    expect(() => tls.grpcCredentials(grpc, [undefined])).toThrow('peers[0] is missing');
    expect(() => tls.grpcListener(grpc, new grpc.Server(), [])).toThrow('at least one');
  });
});

it("peerOfCall and peerOf give the caller's version", async () => {
  const composeHash = 'd4'.repeat(32);
  const [payments, orders] = [await application(PAYMENTS), await application(ORDERS, { composeHash })];
  const seen: unknown[] = [];
  const { port } = await serve(payments.tls, [ORDERS], async (call) => seen.push(payments.tls.peerOfCall(call)));
  await caller(port, orders.tls.grpcCredentials(grpc, [PAYMENTS]))();
  expect(seen).toEqual([{ app_id: ORDERS, spiffe_id: orders.tls.spiffe_id, compose_hash: composeHash }]);

  const server = orders.tls.secure(createTlsServer(), [PAYMENTS]);
  const accepted = once(server, 'secureConnection');
  const socket = payments.tls.connect({ host: '127.0.0.1', port: await listen(server) }, [ORDERS]);
  const [[served]] = await Promise.all([accepted, once(socket, 'secureConnect')]);
  // The certificate of `payments` names no Compose file.
  expect([payments.tls.peerOf(socket).compose_hash, orders.tls.peerOf(served).compose_hash]).toEqual([
    composeHash,
    undefined,
  ]);
  // Node crashes if the cleanup destroys a TCP socket and then its TLS socket within the callback of the handshake.
  await once(socket.destroy(), 'close');
});
