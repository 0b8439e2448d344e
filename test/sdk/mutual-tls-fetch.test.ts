import { createServer as createPlainServer, type RequestListener, type ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import type { Server, TLSSocket } from 'node:tls';
import { brotliCompressSync, deflateSync, gzipSync } from 'node:zlib';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { failuresAcrossRenewals, FAKED, leaveTheDomain, serialOf } from '../support/sdk/renewals.ts';
import { type Application, application, ORDERS, PAYMENTS, STRANGER } from '../support/sdk/svid-agent.ts';
import { HTTPS, listen, serve, until } from '../support/sdk/tls-protocols.ts';

interface Pair {
  readonly payments: Application;
  readonly orders: Application;
  readonly server: Server;
  readonly url: string;
  /** The application `orders` calls the server with this function. */
  readonly fetch: typeof fetch;
}

async function pair(listener: RequestListener): Promise<Pair> {
  const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
  const server = payments.tls.secure(createServer(listener), [ORDERS]);
  const url = `https://127.0.0.1:${await listen(server)}/`;
  return { payments, orders, server, url, fetch: orders.tls.createFetch([PAYMENTS]) };
}

/** `/307?<url>` redirects with that status. Every other path describes its request. */
const echo: RequestListener = (request, response) => {
  const [, status, location] = /^\/(\d+)\?(.*)/.exec(request.url ?? '') ?? [];
  void text(request).then(
    (body) =>
      location === undefined
        ? response.end(JSON.stringify({ method: request.method, body, ...request.headers }))
        : response.writeHead(Number(status), { location }).end(),
    () => {},
  );
};

const streamOf = (content: string): RequestInit => ({ body: new Blob([content]).stream(), duplex: 'half' });
const REFUSED = { name: 'TypeError', cause: { code: 'PEER_REFUSED' } };

afterEach(() => void vi.useRealTimers());

describe('createFetch', () => {
  it('loses no call through three renewals', async () => {
    vi.useFakeTimers(FAKED);
    const { payments, orders, server, url, fetch } = await pair((request, response) => {
      void delay(2).then(() => request.pipe(response));
    });
    const serials: string[] = [];
    server.on('secureConnection', (socket) => serials.push(socket.getPeerCertificate().serialNumber));
    const failures = await failuresAcrossRenewals([payments, orders], async () => {
      expect(await (await fetch(url, { method: 'POST', body: 'an order' })).text()).toBe('an order');
    });
    expect(failures).toEqual([]);
    expect([new Set(serials).size, serials.at(-1)]).toEqual([4, serialOf(orders)]);
  });

  it('is refused as a third application', async () => {
    const [payments, stranger] = [await application(PAYMENTS), await application(STRANGER)];
    const { port, callers, refusals } = await serve(HTTPS, payments.tls, [ORDERS]);
    await expect(stranger.tls.createFetch([PAYMENTS])(`https://127.0.0.1:${port}/`)).rejects.toThrow(TypeError);
    expect([callers, refusals]).toMatchObject([[], [{ code: 'PEER_REFUSED' }]]);
  });

  it('refuses a third application, whatever leads to it', async () => {
    const { orders, url, fetch } = await pair(echo);
    const { port, callers } = await serve(HTTPS, (await application(STRANGER)).tls, [ORDERS]);
    const third = `https://127.0.0.1:${port}/`;
    expect(await (await orders.tls.createFetch([STRANGER])(third)).text()).toBe(ORDERS);
    const options = { agent: orders.tls.clientOptions([STRANGER]).agent, rejectUnauthorized: false } as RequestInit;
    await expect(fetch(third, options)).rejects.toMatchObject(REFUSED);
    await expect(fetch(`${url}307?${third}`)).rejects.toMatchObject(REFUSED);
    expect(callers).toHaveLength(1);
  });

  it('makes no connection without TLS, and none to a proxy', async () => {
    const { url, fetch } = await pair(echo);
    const connected = vi.fn<() => void>();
    const plain = `http://127.0.0.1:${await listen(createPlainServer().on('connection', connected) as never)}/`;
    for (const name of ['HTTPS_PROXY', 'https_proxy', 'ALL_PROXY']) vi.stubEnv(name, plain);
    await expect(fetch(plain)).rejects.toMatchObject(REFUSED);
    await expect(fetch(`${url}302?${plain}`)).rejects.toMatchObject(REFUSED);
    await expect(fetch('data:,hello')).rejects.toMatchObject(REFUSED);
    expect((await fetch(url)).ok).toBe(true);
    expect(connected).not.toHaveBeenCalled();
  });

  it('sends each kind of body, with its length unless it is a stream', async () => {
    const { url, fetch } = await pair(echo);
    const sent = async (...call: Parameters<typeof fetch>): Promise<unknown> => (await fetch(...call)).json();
    const request = new Request(url, { method: 'PUT', body: 'ä', headers: { 'content-length': '1', one: '1' } });
    expect(await sent(request)).toMatchObject({ method: 'PUT', body: 'ä', 'content-length': '2', one: '1' });
    const streamed = await sent(new URL(url), { method: 'DELETE', ...streamOf('abc') });
    expect(streamed).toMatchObject({ body: 'abc', 'transfer-encoding': 'chunked' });
    const body = new FormData();
    body.set('name', 'value');
    expect(await sent(url, { method: 'POST', body })).toMatchObject({
      body: expect.stringContaining('value'),
      'content-type': expect.stringContaining('boundary='),
    });
    await expect(fetch(url, { integrity: 'sha256-AAAA' })).rejects.toThrow('integrity');
  });

  it('follows redirects among its peers', async () => {
    const { payments, url, fetch } = await pair(echo);
    const other = `https://127.0.0.1:${await listen(payments.tls.secure(createServer(echo), [ORDERS]))}/`;
    const post = { method: 'POST', body: 'x', headers: { authorization: 'secret' } };
    const kept = await fetch(`${url}307?/next`, post);
    expect([kept.clone().url, kept.redirected]).toEqual([`${url}next`, true]);
    expect(await kept.json()).toMatchObject({ method: 'POST', body: 'x', authorization: 'secret' });
    const changed = await (await fetch(`${url}302?${other}`, post)).json();
    expect(changed).toMatchObject({ method: 'GET', body: '' });
    expect(changed).not.toHaveProperty('authorization');
    expect((await fetch(`${url}301?/next`, { redirect: 'manual' })).status).toBe(301);
    await expect(fetch(`${url}301?/next`, { redirect: 'error' })).rejects.toThrow(TypeError);
    await expect(fetch(`${url}307?/next`, { method: 'POST', ...streamOf('x') })).rejects.toThrow(TypeError);
    await expect(fetch(url + '302?/'.repeat(21))).rejects.toThrow(TypeError);
  });

  it('decodes bodies, keeps repeated headers, and gives no body where there is none', async () => {
    const bodies = { gzip: gzipSync('a'), deflate: deflateSync('a'), 'gzip, br': brotliCompressSync(gzipSync('a')) };
    const { url, fetch } = await pair(({ headers }, response) => {
      const encoding = headers['accept-encoding'] as keyof typeof bodies | undefined;
      if (encoding === undefined) response.writeHead(204, { 'set-cookie': ['a=1', 'b=2'] }).end();
      else response.writeHead(200, { 'content-encoding': encoding }).end(bodies[encoding]);
    });
    for (const encoding of Object.keys(bodies))
      expect(await (await fetch(url, { headers: { 'accept-encoding': encoding } })).text()).toBe('a');
    const empty = await fetch(url);
    expect([empty.status, empty.body, empty.headers.getSetCookie()]).toEqual([204, null, ['a=1', 'b=2']]);
  });

  it('reads a long body whole', async () => {
    const { url, fetch } = await pair((_, response) => response.end(Buffer.alloc(3_000_000, 'abc')));
    expect((await (await fetch(url)).text()) === 'abc'.repeat(1_000_000)).toBe(true);
  });

  it('aborts before the request, before the response and within the body', async () => {
    const sockets: TLSSocket[] = [];
    const { url, fetch } = await pair((request, response) => {
      sockets.push(request.socket as TLSSocket);
      if (request.url === '/part') response.write('part');
    });
    const reason = new Error('enough');
    await expect(fetch(url, { signal: AbortSignal.abort(reason) })).rejects.toBe(reason);
    const [early, late] = [new AbortController(), new AbortController()];
    const waiting = fetch(new Request(url, { signal: early.signal }));
    await until(() => sockets.length === 1);
    early.abort(reason);
    await expect(waiting).rejects.toBe(reason);
    const reading = (await fetch(`${url}part`, { signal: late.signal })).text();
    late.abort(reason);
    await expect(reading).rejects.toBe(reason);
    await (await fetch(`${url}part`)).body?.cancel();
    await until(() => sockets.length === 3 && sockets.every(({ destroyed }) => destroyed));
  });

  it('fails, on both sides, an upload whose stream fails', async () => {
    const uploads: Promise<unknown>[] = [];
    const { url, fetch } = await pair((request) => uploads.push(text(request).catch((error: unknown) => error)));
    const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>();
    const call = fetch(url, { method: 'POST', body: readable, duplex: 'half' }).catch((error: unknown) => error);
    const writer = writable.getWriter();
    await writer.write(Buffer.from('part'));
    await until(() => uploads.length === 1);
    await writer.abort(new Error('the disk failed'));
    expect(await call).toMatchObject({ name: 'TypeError', cause: { message: 'the disk failed' } });
    expect(await uploads[0]).toBeInstanceOf(Error);
  });

  it('lets an open call end in a graceful stop', async () => {
    const responses: ServerResponse[] = [];
    const { orders, url, fetch } = await pair((_, response) => responses.push(response));
    const open = fetch(url);
    await until(() => responses.length === 1);
    const stopped = orders.tls.shutdown();
    responses[0]?.end('whole');
    expect([await (await open).text(), await stopped]).toEqual(['whole', true]);
  });

  describe.each(['payments', 'orders'] as const)('when %s cuts the connection', (side) => {
    it.each([
      ['a length', 'content-length: 100\r\n\r\npart'],
      ['no length', 'connection: close\r\n\r\npart'],
      ['chunks', 'transfer-encoding: chunked\r\n\r\n4\r\npart\r\n'],
    ])('fails a body with %s', async (_, rest) => {
      const ends = await pair(({ socket }) => socket.write(`HTTP/1.1 200 OK\r\n${rest}`));
      const body = (await ends.fetch(ends.url)).text().catch((error: unknown) => error);
      await leaveTheDomain(ends[side]);
      expect(await body).toBeInstanceOf(TypeError);
    });
  });
});
