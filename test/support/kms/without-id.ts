import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { onTestFinished } from 'vitest';

/** A port before an admin socket that drops the replica id both ways, so the KMS behaves as one of release 0.4. */
export async function withoutId(socketPath: string): Promise<number> {
  const server = createServer((incoming, outgoing) => {
    const { 'dstack-replica': _expected, ...headers } = incoming.headers;
    const passed = request({ socketPath, path: incoming.url, method: incoming.method, headers }, (response) => {
      const { 'dstack-replica': _shown, ...others } = response.headers;
      response.pipe(outgoing.writeHead(response.statusCode ?? 502, others));
    });
    incoming.pipe(passed.on('error', () => outgoing.destroy()));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}
