import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { type AddressInfo, createServer as createTcpServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, type TestContext, vi } from 'vitest';
import { HttpClient, type HttpRequest } from '../../../src/http/client/client.ts';
import { isCertificateRefused, NoResponse } from '../../../src/http/client/failures.ts';
import { KnownNames } from '../../../src/http/client/known-names.ts';
import { matchedResponses } from '../../../src/kms/policy/matched-responses.ts';
import { temporaryFolder } from '../../support/images/small-image.ts';
import { requireProgram } from '../../support/require-program.ts';

const LIMITS = { timeoutMs: 20_000, maxBytes: 1024 };
const MINUTE = 60_000;

/** Gives the connections to `server`, unless the door is shut. Responses have the number of their connection. */
async function serving(server: Server = createServer(), cas?: string[]) {
  const sockets: Socket[] = [];
  const state = { door: 'open' as 'open' | 'resets' | 'is silent', status: 200 };
  const respond: RequestListener = ({ socket }, response) => {
    const body = String(sockets.findIndex(({ remotePort }) => remotePort === socket.remotePort));
    response.writeHead(state.status).end(body);
  };
  Object.assign(server, { keepAliveTimeout: 600_000 }).on('request', respond);
  const front = createTcpServer((socket) => {
    sockets.push(socket.on('error', () => undefined));
    if (state.door === 'open') server.emit('connection', socket);
    else if (state.door === 'resets') socket.resetAndDestroy();
  }).listen(0, '127.0.0.1');
  await once(front, 'listening');
  const http = new HttpClient(async () => null, cas);
  onTestFinished(() => (front.close(), sockets.forEach((socket) => socket.destroy()), http.close()));
  const url = `${cas ? 'https' : 'http'}://127.0.0.1:${(front.address() as AddressInfo).port}`;
  /** The pool has the connection back by the time that this resolves. */
  const get = async (): Promise<string> => {
    const { body } = await http.request(url, LIMITS);
    return delay(20, String(body));
  };
  return { state, sockets, get };
}

/** @returns lets time pass for the age of connections */
function ageing(): (ms: number) => void {
  const real = performance.now.bind(performance);
  let passed = 0;
  vi.spyOn(performance, 'now').mockImplementation(() => real() + passed);
  return (ms) => void (passed += ms);
}

async function secured(context: TestContext) {
  requireProgram(context, 'openssl');
  const cwd = temporaryFolder();
  const pair = () => {
    const request =
      'req -x509 -newkey ed25519 -nodes -keyout key -out cert -days 1 -subj /CN=a -addext subjectAltName=IP:127.0.0.1';
    execFileSync('openssl', request.split(' '), { cwd, stdio: 'ignore' });
    return { key: readFileSync(join(cwd, 'key')), cert: readFileSync(join(cwd, 'cert'), 'utf8') };
  };
  const first = pair();
  const server = createTlsServer(first);
  return { ...(await serving(server, [first.cert])), becomeStranger: () => server.setSecureContext(pair()) };
}

describe('a connection at its greatest age', () => {
  it.for(['resets', 'is silent'] as const)(
    'serves while the server %s for new ones, and is then replaced',
    async (door, context) => {
      const [{ state, sockets, get }, pass] = [await secured(context), ageing()];
      await get();
      state.door = door;
      pass(MINUTE);
      expect([await get(), await get(), sockets.length]).toEqual(['0', '0', 2]);
      state.door = 'open';
      pass(MINUTE);
      expect(await get()).toBe('2');
      await expect.poll(() => sockets[0]?.closed).toBe(true);
    },
  );

  it.for(['an hour has passed', 'its name has moved', 'its certificate has ended'])(
    'does not serve once %s',
    async (event, context) => {
      const [{ state, get }, pass] = [await secured(context), ageing()];
      await get();
      pass(MINUTE);
      expect(await get(), 'a resumed session').toBe('1');
      state.door = 'resets';
      pass(MINUTE);
      expect(await get()).toBe('1');
      if (event === 'an hour has passed') pass(60 * MINUTE);
      else if (event === 'its name has moved') vi.spyOn(KnownNames.prototype, 'hasLeft').mockReturnValue(true);
      else vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 25 * 60 * MINUTE);
      await expect(get()).rejects.toThrow(NoResponse);
    },
  );

  it('does not hide a certificate that is refused', async (context) => {
    const [{ get, becomeStranger }, pass] = [await secured(context), ageing()];
    await get();
    becomeStranger();
    pass(MINUTE);
    expect(await get().catch(isCertificateRefused)).toBe(true);
  });
});

describe('after a status of 503', () => {
  it('no idle connection to that server gets a request, unless no new one can be had', async () => {
    const { state, get } = await serving();
    await Promise.all([get(), get(), get()]);
    state.status = 503;
    await get();
    state.status = 200;
    expect(await get()).toBe('3');
    state.status = 503;
    await get();
    Object.assign(state, { status: 200, door: 'resets' });
    expect(Number(await get())).toBeLessThan(4);
  });

  /** One name with two addresses. The first is sick. */
  async function twoAddresses(secondStatus = 200) {
    const asked: string[] = [];
    let port = 0;
    for (const [host, status] of [
      ['127.0.0.2', 503],
      ['127.0.0.3', secondStatus],
    ] as const) {
      const server = createServer((_, response) => (asked.push(host), response.writeHead(status).end('{"id":1}')));
      await once(server.listen(port, host), 'listening');
      onTestFinished(() => void server.close());
      ({ port } = server.address() as AddressInfo);
    }
    vi.spyOn(KnownNames.prototype, 'addressesOf').mockResolvedValue(['127.0.0.2', '127.0.0.3']);
    const http = new HttpClient(async () => null);
    onTestFinished(() => http.close());
    return { http, asked, url: `http://two.test:${port}` };
  }

  it.each<[string, Partial<HttpRequest>, number, number, number]>([
    ['a download goes to the next address', {}, 200, 200, 2],
    ['each address is asked once', {}, 503, 503, 2],
    ['a request with a body is not repeated', { body: '{}' }, 200, 503, 1],
    ['a caller can forbid the repetition', { mayRepeat: () => false }, 200, 503, 1],
  ])('%s', async (_, request, second, status, count) => {
    const { http, url, asked } = await twoAddresses(second);
    expect([(await http.request(url, { ...LIMITS, ...request })).status, asked.length]).toEqual([status, count]);
  });

  it("a question to a chain's provider goes to the next address", async () => {
    const { http, url } = await twoAddresses();
    expect(await matchedResponses(http, 'id')(url, 1, { ...LIMITS, body: '{}' })).toMatchObject({ status: 200 });
  });
});
