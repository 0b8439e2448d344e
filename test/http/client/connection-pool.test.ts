import { execFileSync, spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import * as tls from 'node:tls';
import { describe, expect, it, onTestFinished, type TestContext, vi } from 'vitest';
import { HttpClient, type HttpRequest } from '../../../src/http/client/client.ts';
import { isCertificateRefused, NoResponse, TimedOut } from '../../../src/http/client/failures.ts';
import { temporaryFolder } from '../../support/images/small-image.ts';
import { requireProgram } from '../../support/require-program.ts';

const ok = (headers = '', body = 'ok') => `HTTP/1.1 200 OK\r\n${headers}Content-Length: ${body.length}\r\n\r\n${body}`;

/** A server that writes raw bytes for each request, and closes no connection by itself. */
async function serving(respond: (socket: Socket) => unknown, pair?: tls.TlsOptions, isTunnelled = false) {
  const [sockets, requests] = [[] as Socket[], [] as string[]];
  const accept = (socket: Socket) => {
    sockets.push(socket.on('error', () => undefined));
    socket.on('data', (request) => (requests.push(String(request)), respond(socket)));
  };
  const server = (pair ? tls.createServer(pair, accept) : createServer(accept)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const http = new HttpClient(async () => {
    if (!isTunnelled) return null;
    const tunnel = connect(port, '127.0.0.1');
    return once(tunnel, 'connect').then(() => tunnel);
  });
  onTestFinished(() => (server.close(), http.close()));
  const url = pair ? `https://localhost:${port}` : `http://127.0.0.1:${port}`;
  const get = (request: Partial<HttpRequest> = {}, at = url) =>
    http.request(at, { timeoutMs: 20_000, maxBytes: 1024, ...request });
  const allClosed = () => expect.poll(() => sockets.every(({ closed }) => closed), { timeout: 10_000 }).toBe(true);
  return { http, url, get, sockets, requests, allClosed };
}

describe('a connection', () => {
  it('carries one request after another, and is closed before the server would close it', async () => {
    const { get, sockets, allClosed } = await serving((socket) => socket.write(ok(hint)));
    let hint = '';
    for (let call = 0; call < 20; call++) await get().then(() => delay(20));
    hint = 'Keep-Alive: timeout=3\r\n';
    await get();
    expect(sockets).toHaveLength(1);
    await allClosed();
  });

  it.each<[string, (socket: Socket) => unknown]>([
    ['says that it will close', (socket) => socket.write(ok('Connection: close\r\n'))],
    ['allows too short a pause', (socket) => socket.write(ok('Keep-Alive: timeout=2\r\n'))],
    ['has closed it', (socket) => socket.end(ok())],
    ['sends a second response at once', (socket) => socket.write(ok() + ok('', 'stale'))],
    [
      'sends a second response later',
      (socket) => socket.write(ok(), () => setTimeout(() => socket.write(ok('', 'stale')), 20)),
    ],
  ])('is not used again when the server %s', async (_, respond) => {
    const { get, sockets } = await serving(respond);
    expect(String((await get()).body)).toBe('ok');
    await delay(200);
    expect([String((await get()).body), sockets.length, sockets[0]?.writable]).toEqual(['ok', 2, false]);
  });

  it.each(['end', 'resetAndDestroy'] as const)(
    'that a server closes under a request (%s) fails no call',
    async (how) => {
      const used = new Set<Socket>();
      const { get, requests } = await serving((socket) =>
        used.has(socket) ? socket[how]() : (used.add(socket), socket.write(ok())),
      );
      for (let call = 0; call < 3; call++) await get({ body: 'question' }).then(() => delay(20));
      expect(requests).toHaveLength(5);
      await expect(get({ mayRepeat: () => false })).rejects.toThrow(NoResponse);
    },
  );

  it('repeats no request that was its first, or whose response had begun', async () => {
    const { get, requests } = await serving((socket) =>
      requests.length === 2 ? socket.write(ok()) : socket.end(requests.length === 1 ? '' : 'HTTP/1.1'),
    );
    await expect(get()).rejects.toThrow(NoResponse);
    await get().then(() => delay(20));
    await expect(get()).rejects.toThrow(NoResponse);
    expect(requests).toHaveLength(3);
  });

  it('carries no other request before or after one that is to be alone, though the server would keep it', async () => {
    const { get, sockets } = await serving((socket) => socket.write(ok('', String(sockets.indexOf(socket)))));
    const used: string[] = [];
    for (const isAlone of [false, true, true, false]) used.push(String((await get({ isAlone })).body));
    expect(used).toEqual(['0', '1', '2', '0']);
  });

  it('gives no late response to the next request', async () => {
    const { get, sockets } = await serving((socket) => socket === sockets[0] || socket.write(ok()));
    await expect(get({ timeoutMs: 300 })).rejects.toThrow(TimedOut);
    const next = get();
    sockets[0]?.write(ok('', 'stale'));
    expect(String((await next).body)).toBe('ok');
  });

  it('ends with its client, and so does its request', async () => {
    const { http, get, allClosed } = await serving(() => http.close());
    await expect(get()).rejects.toMatchObject({ constructor: NoResponse });
    await expect(get()).rejects.toMatchObject({ constructor: NoResponse });
    await allClosed();
  });
});

describe('a response', () => {
  it.each([
    ['is no HTTP', 'SSH-2.0\r\n'],
    ['changes the protocol', 'HTTP/1.1 101 Switching\r\nConnection: upgrade\r\nUpgrade: other\r\n\r\n'],
    ['has too large a head', ok(`Large: ${'x'.repeat(20_000)}\r\n`)],
    ['has two lengths', ok('Content-Length: 1\r\n')],
    ['has a broken chunk', 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\nzz\r\n'],
  ])('fails before the deadline if it %s', async (_, bytes) => {
    const { get, allClosed } = await serving((socket) => socket.write(bytes));
    await expect(get()).rejects.toMatchObject({ constructor: NoResponse });
    await allClosed();
  });

  it.each([
    ['', 'ok'],
    ['Content-Length: 3\r\n', 'no answer'],
  ])('that a reset ends after %j gives "%s"', async (header, result) => {
    const { get } = await serving((socket) =>
      socket.write(`HTTP/1.0 200 OK\r\n${header}\r\nok`, () => setTimeout(() => socket.resetAndDestroy(), 50)),
    );
    expect(
      await get().then(
        ({ body }) => String(body),
        (error: Error) => error.message,
      ),
    ).toBe(result);
  });

  it('lacks the headers that came twice', async () => {
    const { get } = await serving((socket) => socket.write(ok('Location: /a\r\nlocation: /b\r\nOne: 1\r\n')));
    expect((await get()).headers).toEqual({ one: '1', 'content-length': '2' });
  });

  it('waits for a slow reader, and fails only when the server stalls', async () => {
    const length = 32 << 20;
    const { http, url, sockets } = await serving((socket) => socket.write(ok('', 'x'.repeat(length)).slice(0, -1)));
    const { body } = await http.stream(url, { timeoutMs: 20_000, idleMs: 500 });
    await delay(1_200);
    expect([body.destroyed, Number(sockets[0]?.writableLength) > 0]).toEqual([false, true]);
    await expect(text(body)).rejects.toThrow(/stalled|Timeout/);
  });
});

describe.for([false, true])('TLS, through a tunnel: %s', (isTunnelled) => {
  async function secured(context: TestContext, isTrusted: boolean) {
    requireProgram(context, 'openssl');
    const cwd = temporaryFolder();
    const request = 'req -x509 -newkey ed25519 -nodes -keyout key -out cert -subj /CN=localhost';
    execFileSync('openssl', request.split(' '), { cwd, stdio: 'ignore' });
    const [key, cert] = [readFileSync(join(cwd, 'key')), readFileSync(join(cwd, 'cert'))];
    if (isTrusted) {
      const before = tls.getCACertificates();
      onTestFinished(() => tls.setDefaultCACertificates(before));
      tls.setDefaultCACertificates([cert]);
    }
    const respond = (socket: Socket) =>
      socket.end(ok('Connection: close\r\n', String((socket as tls.TLSSocket).isSessionReused())));
    const pin = new X509Certificate(cert).fingerprint256.replaceAll(':', '').toLowerCase();
    return { pin, cwd, ...(await serving(respond, { key, cert }, isTunnelled)) };
  }

  it('resumes a session, but not under a pin or for another name', async (context) => {
    const { get, pin, url } = await secured(context, true);
    const responses = [await get(), await get(), await get({ pin }), await get({ pin })];
    expect(responses.map(({ body }) => String(body))).toEqual(['false', 'true', 'false', 'false']);
    for (let call = 0; call < 2; call++)
      expect(await get({}, url.replace('localhost', '127.0.0.1')).catch(isCertificateRefused)).toBe(true);
  });

  if (!isTunnelled)
    it('keeps a connection whose response comes before the request is reported as written', async (context) => {
      const { pin, cwd } = await secured(context, false);
      const program = `https.createServer({ key: fs.readFileSync('key'), cert: fs.readFileSync('cert') }, (request, response) =>
      response.end(String(request.socket.remotePort))).listen(0, '127.0.0.1', function () { console.log(String(this.address().port)); })`;
      const server = spawn(process.execPath, ['-e', program], { cwd });
      onTestFinished(() => void server.kill());
      const url = `https://127.0.0.1:${Number(await once(server.stdout, 'data'))}`;
      const [http, ports] = [new HttpClient(), new Set<string>()];
      // A busy event loop lets the other process answer first.
      const busy = setInterval(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10), 1);
      onTestFinished(() => clearInterval(busy));
      for (let call = 0; call < 10; call++) {
        ports.add(String((await http.request(url, { pin, body: '{}', timeoutMs: 20_000, maxBytes: 9 })).body));
        await delay(20);
      }
      expect(ports.size).toBe(1);
    });

  it('sends nothing to a server with another pin or CA, whatever the environment says', async (context) => {
    const { get, pin, requests } = await secured(context, false);
    vi.spyOn(process, 'emitWarning').mockReturnValue();
    vi.stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', '0');
    await get({ pin });
    await expect(get({ pin: '0'.repeat(64) })).rejects.toMatchObject({
      cause: { message: expect.stringContaining(pin) },
    });
    expect(await get().catch(isCertificateRefused)).toBe(true);
    expect(requests).toHaveLength(1);
  });
});
