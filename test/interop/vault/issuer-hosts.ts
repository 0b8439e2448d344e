// The two kinds of issuer in the guide, on loopback.
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer as createWebServer } from 'node:https';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { onTestFinished } from 'vitest';
import { scratchFolder } from './terminal.ts';

async function listen(server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return `https://localhost:${(server.address() as AddressInfo).port}`;
}

/** Passes TCP to the first replica that takes the connection. @returns its URL */
export function startBalancer(replicas: () => readonly { readonly port: number }[]): Promise<string> {
  async function forward(client: Socket): Promise<void> {
    client.on('error', () => undefined);
    for (const { port } of replicas()) {
      const replica = connect(port, '127.0.0.1');
      const isUp = await once(replica, 'connect').catch(() => false);
      if (isUp) return void pipeline(client, replica, client, () => undefined);
    }
    client.destroy();
  }
  return listen(createServer((client) => void forward(client)));
}

/** Serves `folder/public`, without a content type, as a bucket may. */
export async function startWebServer(): Promise<{ url: string; folder: string; ca: string }> {
  const folder = scratchFolder();
  const [key, ca] = [join(folder, 'key.pem'), join(folder, 'ca.pem')];
  const options = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost';
  execFileSync('openssl', [...options.split(' '), '-keyout', key, '-out', ca], { stdio: 'pipe' });
  const server = createWebServer({ key: await readFile(key), cert: await readFile(ca) }, ({ url = '' }, response) => {
    readFile(join(folder, 'public', new URL(url, 'https://localhost').pathname)).then(
      (file) => response.end(file),
      () => response.writeHead(404).end(),
    );
  });
  return { url: await listen(server), folder, ca };
}
