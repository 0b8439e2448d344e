import { getEventListeners, once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { inspect } from 'node:util';
import { beforeEach, describe, expect, it } from 'vitest';
import { publicServices } from '../../../src/attestation/public-services.ts';
import { retryAfterMs } from '../../../src/lib/encoding/retry-after.ts';
import { BodyTooLarge } from '../../../src/http/client/bounded-body.ts';
import { asFetch } from '../../../src/client/as-fetch.ts';
import { HttpClient, type HttpRequest } from '../../../src/http/client/client.ts';
import { HostBusy, NoResponse, TimedOut } from '../../../src/http/client/failures.ts';
import { HostQueue } from '../../../src/http/client/host-queue.ts';
import { namedProxy } from '../../../src/http/client/route.ts';
import { openTunnels } from '../../../src/http/client/tunnel.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { type FakeServer, startFakeServer, trickle } from '../../support/http-fake.ts';
import { refusedWith } from '../../support/refused-with.ts';

let server: FakeServer;
let http: HttpClient;
beforeEach(async () => {
  [server, http] = [await startFakeServer(), new HttpClient()];
  return () => server.close();
});

const statusOf = async (request: Partial<HttpRequest> = {}): Promise<number> =>
  (await http.request(server.url, { timeoutMs: 10_000, maxBytes: 1024, ...request })).status;

/** These responses in order, then 200 with the request's body. */
function respond(...responses: [status: number, headers?: Record<string, string>][]): void {
  server.respond = (_request, response, body) => {
    const [status, headers] = responses.shift() ?? [200];
    response.writeHead(status, headers).end(body);
  };
}

describe('a server that closes the connection before the caller reads', () => {
  /** Just enough to pause the parser. */
  const BODY = 'a'.repeat(64 * 1024);
  async function download(header: string): Promise<string> {
    server.respond = ({ socket }) => void socket.end(`HTTP/1.0 200 OK\r\n${header}\r\n${BODY}`);
    const socket = connect(Number(new URL(server.url).port), '127.0.0.1');
    await once(socket, 'connect');
    const ended = once(socket, 'end');
    const { body } = await new HttpClient(async () => socket).download(server.url, { timeoutMs: 10_000 });
    await ended;
    return text(body);
  }

  it.each(['', `Content-Length: ${BODY.length}\r\n`])('delivers the whole body behind %j', async (header) => {
    expect(await download(header)).toBe(BODY);
  });

  it('fails for a body that lacks a byte', async () => {
    await expect(download(`Content-Length: ${BODY.length + 1}\r\n`)).rejects.toThrow('ended before the response did');
  });
});

describe('limits', () => {
  it('the deadline covers a body that never ends, and a connection that never opens', async () => {
    let open = 0;
    server.respond = (_request, response) => {
      open++;
      trickle(response.once('close', () => open--));
    };
    await expect(statusOf({ timeoutMs: 500 })).rejects.toThrow(TimedOut);
    await expect.poll(() => open, { timeout: 10_000 }).toBe(0);
    http = new HttpClient(() => new Promise(() => undefined));
    await expect(statusOf({ timeoutMs: 100 })).rejects.toThrow(TimedOut);
  });

  it('a body is bounded', async () => {
    respond();
    expect(await statusOf({ body: 'x'.repeat(1024) })).toBe(200);
    await expect(statusOf({ body: 'x'.repeat(1025) })).rejects.toThrow(BodyTooLarge);
  });

  it('a signal ends a stream', async () => {
    server.respond = (_request, response) => trickle(response);
    const closing = new AbortController();
    const reading = text((await http.stream(server.url, { timeoutMs: 10_000, signals: [closing.signal] })).body);
    closing.abort();
    await expect(reading).rejects.toThrow(NoResponse);
  });

  it('only downloads follow redirects, five at most', async () => {
    server.respond = (_request, response) => void response.writeHead(302, { location: '/again' }).end();
    expect([await statusOf(), server.asked.splice(0).length]).toEqual([302, 1]);
    expect([(await http.download(server.url, { timeoutMs: 10_000 })).status, server.asked.length]).toEqual([302, 6]);
  });
});

describe('Retry-After', () => {
  const date = 'Fri, 25 Dec 2026 10:00:00 GMT';
  it.each([
    ['3', 3000],
    ['Fri, 25 Dec 2026 10:00:07 GMT', 7000],
    ['Fri, 25 Dec 2026 09:00:00 GMT', 0],
    ['-1', null],
    ['soon', null],
  ])('%s is %s ms', (value, ms) => {
    expect(retryAfterMs({ 'retry-after': value, date }, 0)).toBe(ms);
  });

  it.each<[Partial<HttpRequest>, number, string, number]>([
    [{ mayRepeat: () => false }, 429, '0', 429],
    [{}, 429, '0', 200],
    [{}, 503, '0', 200],
    [{}, 429, '', 200],
    [{}, 503, '', 503],
    [{}, 429, '3600', 429],
    [{ rateLimit: { waitMs: 10_000 } }, 429, '', 200],
    [{ rateLimit: { waitMs: 10_000 } }, 503, '', 503],
  ])('%j after %i with "%s" gives %i, and the host stays usable', async (request, status, after, result) => {
    respond([status, { 'retry-after': after }]);
    expect([await statusOf(request), await statusOf()]).toEqual([result, 200]);
  });

  it('a paused host is not asked: who cannot wait fails at once, and who waits can be cancelled', async () => {
    respond([429, { 'retry-after': '100' }]);
    expect(await statusOf({ rateLimit: { waitMs: 0 } })).toBe(429);
    await expect(statusOf({ rateLimit: { waitMs: 60_000 } })).rejects.toThrow(HostBusy);
    const signal = AbortSignal.timeout(20);
    await expect(statusOf({ rateLimit: { waitMs: 200_000 }, signals: [signal] })).rejects.toThrow('cancelled');
    expect([server.asked.length, getEventListeners(signal, 'abort')]).toEqual([1, []]);
  });

  it('lanes take turns after a pause', async () => {
    const [queue, order] = [new HostQueue(), [] as (string | null)[]];
    queue.pause(500);
    await Promise.all(
      ['a', 'a', 'a', 'b', null, 'b'].map(async (lane) => {
        await queue.enter({ lane, notBefore: 0, notAfter: performance.now() + 10_000, signals: [] });
        order.push(lane);
        queue.leave();
      }),
    );
    expect(order).toEqual([null, 'a', 'b', 'a', 'b', 'a']);
  });
});

describe("NVIDIA's services", () => {
  const request = Uint8Array.of(1, 2, 3);
  /** Whatever `ocspUrl` is, the request goes to the test's server. */
  function lookUp(ocspUrl: string, nvidiaServiceKey = ''): Promise<Uint8Array> {
    const { gpus } = publicServices((_url, options) => asFetch(http)(server.url, options), {
      gpus: { rimUrl: '', ocspUrl },
      nvidiaServiceKey,
    });
    return gpus.lookUp({ kind: 'status', request } as Parameters<typeof gpus.lookUp>[0]);
  }

  it('are asked again after a transient failure, five times at most', async () => {
    const failures = [408, 429, 500, 502, 503, 504].map((status): [number, Record<string, string>] => [
      status,
      { 'retry-after': '0' },
    ]);
    respond(...failures.slice(1));
    expect(await lookUp(server.url)).toEqual(request);
    respond(...failures);
    await expect(lookUp(server.url)).rejects.toThrow('answered 504');
  });

  it.each([
    ['https://ocsp.ndis.nvidia.com', 'Bearer key'],
    ['http://ocsp.ndis.nvidia.com', ''],
    ['https://nvidia.com.example', ''],
  ])('the service key for %s is "%s"', async (url, authorization) => {
    server.respond = ({ headers }, response) => void response.end(headers.authorization);
    expect(Buffer.from(await lookUp(url, 'key\n')).toString()).toBe(authorization);
  });

  it('a body beyond its limit is given up', async () => {
    server.respond = (_request, response) => void response.end(Buffer.alloc(8 << 20));
    await expect(lookUp(server.url)).rejects.toMatchObject({ code: 'COLLATERAL_ANSWER_INVALID' });
  });
});

describe('a request is not sent', () => {
  it('to an address that is no URL, and the error does not quote it', async () => {
    const error = await http.request('?token=swordfish', { timeoutMs: 10_000, maxBytes: 1 }).catch(inspect);
    expect(error).toContain('the address is not a URL');
    expect(error).not.toContain('swordfish');
  });

  it('when it is cancelled just after it got its turn', async () => {
    await statusOf();
    const closing = new AbortController();
    const status = statusOf({ signals: [closing.signal] });
    closing.abort();
    await expect(status).rejects.toThrow('the request was cancelled');
    expect(server.asked).toHaveLength(1);
  });

  it('when 4096 others wait for its host', async () => {
    const [queue, closing] = [new HostQueue(), new AbortController()];
    const turn = { lane: null, notBefore: 0, notAfter: Infinity, signals: [closing.signal] };
    queue.pause(300_000);
    const waiting = Promise.allSettled(Array.from({ length: 4096 }, () => queue.enter(turn)));
    const last = queue.enter(turn);
    closing.abort();
    await expect(last).rejects.toMatchObject({
      constructor: HostBusy,
      message: '4096 requests to this host are waiting',
    });
    await waiting;
  });

  it('past a proxy on vsock that cannot be reached', async () => {
    http = new HttpClient(openTunnels({ kind: 'vsock', cid: 3, port: 1 }, () => Promise.reject(new Error('reset'))));
    expect(await statusOf().catch(messageChain)).toContain('no tunnel through the proxy: reset');
    expect(server.asked).toEqual([]);
  });

  it('past a proxy whose address is mistyped', () => {
    expect(() => namedProxy('htp://proxy.invalid')).toThrow(refusedWith('CONFIG_INVALID', 'proxy is not an address'));
  });
});
