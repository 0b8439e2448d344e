// Providers with names and certificates, all on loopback. A proxy leads each name to its server, as a host can.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, connect, type Server, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { createServer } from 'node:tls';
import { onTestFinished, vi } from 'vitest';
import type { TestCertificate } from '../mini-ca.ts';
import { pem, SERVER_KEY } from './authorities.ts';

export interface TlsProvider {
  readonly port: number;
  /** What has reached it through TLS. */
  received: string;
  /** Drops its connections and sessions, and goes on with this chain of certificates. */
  show(...chain: TestCertificate[]): void;
}

async function listening(server: Server): Promise<{ readonly port: number; readonly drop: () => void }> {
  const sockets: Socket[] = [];
  const drop = (): void => sockets.splice(0).forEach((socket) => socket.destroy());
  server.on('connection', (socket: Socket) => sockets.push(socket));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void (server.close(), drop()));
  return { port: (server.address() as AddressInfo).port, drop };
}

/** Puts the node at `nodeUrl` behind TLS, until the test ends. */
export async function tlsProvider(nodeUrl: string, ...chain: TestCertificate[]): Promise<TlsProvider> {
  const key = SERVER_KEY.export({ type: 'pkcs8', format: 'pem' });
  const server = createServer({ key, cert: pem(...chain) }, (socket) => {
    socket.on('data', (bytes) => (provider.received += String(bytes)));
    pipeline(socket, connect(Number(new URL(nodeUrl).port), '127.0.0.1'), socket, () => undefined);
  });
  const { port, drop } = await listening(server);
  const provider: TlsProvider = {
    port,
    received: '',
    show(...next) {
      server.setSecureContext({ key, cert: pem(...next), ticketKeys: randomBytes(48) });
      drop();
    },
  };
  return provider;
}

/** Leads these names, and no others, to their providers. It holds for this process and its children, until the test ends. */
export async function route(providers: Readonly<Record<string, TlsProvider>>): Promise<void> {
  const proxy = createHttpServer().on('connect', ({ url = '' }, socket) => {
    const provider = providers[url.replace(/:443$/, '')];
    if (provider === undefined) return void socket.destroy();
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    pipeline(socket, connect(provider.port, '127.0.0.1'), socket, () => undefined);
  });
  vi.stubEnv('HTTPS_PROXY', `http://127.0.0.1:${(await listening(proxy)).port}`);
  vi.stubEnv('NO_PROXY', 'localhost,127.0.0.1');
}
