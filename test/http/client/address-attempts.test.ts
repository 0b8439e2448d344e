import { Socket } from 'node:net';
import { expect, it, onTestFinished, vi } from 'vitest';
import { HttpClient } from '../../../src/http/client/client.js';
import { openTunnels } from '../../../src/http/client/tunnel.js';
import { requestUnverified } from '../../../src/http/client/unpooled.js';
import { raTlsConnect } from '../../../src/client/ra-tls-connect.js';
import { startFakeServer } from '../../support/http-fake.js';

const signal = new AbortController().signal;
const host = 'localhost';
const pooled = (url: string) => new HttpClient(async () => null).request(url, { timeoutMs: 10_000, maxBytes: 1024 });
const unpooled = (url: string) => requestUnverified(new URL(url), { body: null, headers: {}, maxBytes: 1024, signal });

// Loopback cannot delay a handshake, so this looks at what Node is told.
it.each<[string, (port: number) => Promise<unknown>]>([
  ['pooled http', (port) => pooled(`http://${host}:${port}`)],
  ['pooled https', (port) => pooled(`https://${host}:${port}`)],
  ['unpooled http', (port) => unpooled(`http://${host}:${port}`)],
  ['unpooled https', (port) => unpooled(`https://${host}:${port}`)],
  [
    'a proxy',
    (port) =>
      openTunnels({ kind: 'tcp', host, port, authorization: null }, () => Promise.reject(new Error('no vsock')))(
        { host, port, scheme: 'https' },
        signal,
      ),
  ],
  [
    'a KMS',
    (port) =>
      raTlsConnect({
        host,
        port,
        trust: { rootPem: null, check: async () => null },
        client: null,
        connectTimeoutMs: 10_000,
        signal,
      }),
  ],
])('gives each address 2 s: %s', async (_name, connect) => {
  const server = await startFakeServer();
  server.respond = (_request, response) => void response.end();
  const spy = vi.spyOn(Socket.prototype, 'connect');
  onTestFinished(() => (spy.mockRestore(), server.close()));
  const port = Number(new URL(server.url).port);
  await connect(port).catch(() => undefined);
  expect(spy.mock.calls.flat(2)).toContainEqual(
    expect.objectContaining({ host, autoSelectFamilyAttemptTimeout: 2000 }),
  );
});
