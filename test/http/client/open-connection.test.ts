// The cases that need a name server or a dead address are in test/dependencies.
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { HttpClient } from '../../../src/http/client/client.ts';
import { attemptEach } from '../../../src/http/client/overlapping-attempts.ts';
import { Progress } from '../../../src/http/client/progress.ts';
import { connectUnverified, lastRequestOver } from '../../../src/http/client/unpooled.ts';
import { startFakeServer } from '../../support/http-fake.ts';

const LIMITS = { timeoutMs: 20_000, maxBytes: 1024 };

async function listening(accept: (socket: Socket) => void = () => undefined): Promise<number> {
  const server = createServer((socket) => accept(socket.on('error', () => undefined))).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

function client(): HttpClient {
  const http = new HttpClient(async () => null);
  onTestFinished(() => http.close());
  return http;
}

describe('attempts', () => {
  it('go on to the next address after a refusal', async () => {
    const { socket, address } = await attemptEach(['127.0.0.2', '127.0.0.1'], await listening()).first;
    socket.destroy();
    expect(address).toBe('127.0.0.1');
  });

  it('take a last resort only if no other address works', async () => {
    const port = await listening();
    const [needed, spared] = [
      attemptEach(['127.0.0.2'], port, ['127.0.0.1']),
      attemptEach(['127.0.0.1'], port, ['127.0.0.2']),
    ];
    for (const { first } of [needed, spared]) (await first).socket.destroy();
    expect([needed.tried, spared.tried]).toEqual([['127.0.0.2', '127.0.0.1'], ['127.0.0.1']]);
  });

  it('name every address when all have failed', async () => {
    const { first } = attemptEach(['127.0.0.2', '127.0.0.3'], await listening());
    const errors = [{ address: '127.0.0.2' }, { address: '127.0.0.3' }];
    await expect(first).rejects.toMatchObject({ code: 'ECONNREFUSED', errors });
  });
});

describe('a timeout', () => {
  it.each([
    ['http', 'no answer within 1000 ms'],
    ['https', 'no TLS handshake within 1000 ms'],
  ])('of a silent %s server names the step, and ends the connection', async (scheme, message) => {
    const sockets: Socket[] = [];
    const port = await listening((socket) => sockets.push(socket.resume()));
    const request = client().request(`${scheme}://127.0.0.1:${port}`, { ...LIMITS, timeoutMs: 1000 });
    await expect(request).rejects.toThrow(message);
    await expect.poll(() => sockets.map(({ closed }) => closed), { timeout: 5_000 }).toEqual([true]);
  });

  it('names an earlier step that took much of the time', () => {
    const now = vi.spyOn(performance, 'now').mockReturnValue(0);
    const progress = new Progress();
    progress.beginLookup('policy.test');
    expect(progress.timedOut(10_000)).toBe('the lookup of policy.test did not end within 10000 ms');
    now.mockReturnValue(9_000);
    progress.begin('connection');
    progress.begin('answer');
    expect(progress.timedOut(10_000)).toBe(
      'no answer within 10000 ms, of which the lookup of policy.test took 9000 ms',
    );
    expect(progress.timedOut(60_000)).toBe('no answer within 60000 ms');
  });
});

it('gives a connection no request after 45 seconds, however busy it is', async () => {
  const sockets: Socket[] = [];
  const response = 'HTTP/1.1 200 OK\r\nKeep-Alive: timeout=600\r\nContent-Length: 0\r\n\r\n';
  const port = await listening((socket) => sockets.push(socket.on('data', () => socket.write(response))));
  const [http, start] = [client(), performance.now()];
  const now = vi.spyOn(performance, 'now');
  const connectionsAt = async (seconds: number): Promise<number> => {
    now.mockReturnValue(start + seconds * 1000);
    await http.request(`http://127.0.0.1:${port}`, LIMITS);
    await new Promise((resolve) => setTimeout(resolve, 20));
    return sockets.length;
  };
  expect([await connectionsAt(0), await connectionsAt(44), await connectionsAt(46)]).toEqual([1, 1, 2]);
});

it('lets the server be the first to close a connection that carried one request', async () => {
  const closers: string[] = [];
  const port = await listening((socket) => {
    socket.once('end', () => closers.push('client'));
    socket.once('data', () => {
      socket.write('HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n');
      setTimeout(() => (closers.push('server'), socket.end()), 100);
    });
  });
  await client().request(`http://127.0.0.1:${port}`, { ...LIMITS, isAlone: true });
  await expect.poll(() => closers, { timeout: 5_000 }).toEqual(['server', 'client']);
});

it("sends a User-Agent with every request, and the caller's if it has one", async () => {
  const server = await startFakeServer();
  onTestFinished(() => server.close());
  server.respond = ({ headersDistinct }, response) => void response.end(String(headersDistinct['user-agent']));
  const signal = AbortSignal.timeout(LIMITS.timeoutMs);
  const responses = [
    await client().request(server.url, LIMITS),
    await client().request(server.url, { ...LIMITS, headers: { 'User-Agent': 'own' } }),
    await lastRequestOver(await connectUnverified(new URL(server.url), signal), new URL(server.url), {
      body: null,
      headers: {},
      maxBytes: 1024,
      signal,
    }),
  ];
  expect(responses.map(({ body }) => String(body))).toEqual(['dstack-node', 'own', 'dstack-node']);
});
