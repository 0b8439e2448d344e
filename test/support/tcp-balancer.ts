import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { onTestFinished } from 'vitest';

/**
 * A TCP balancer on a free port, which ends with the test.
 * @param choose the port of this machine, or the unix socket, for each connection; they are counted from 0
 * @param cutAfter bytes from a backend after which its connection breaks
 * @returns its http URL
 */
export async function tcpBalancer(
  choose: (connection: number) => number | string | undefined,
  cutAfter = Infinity,
): Promise<string> {
  let count = 0;
  const server = createServer((client) => {
    const to = choose(count++);
    if (to === undefined) return void client.destroy();
    const backend = typeof to === 'string' ? connect(to) : connect(to, '127.0.0.1');
    backend.on('data', () => {
      if (backend.bytesRead > cutAfter) client.destroy(new Error('cut'));
    });
    client.on('error', () => backend.destroy()).pipe(backend);
    backend.on('error', () => client.destroy()).pipe(client);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
