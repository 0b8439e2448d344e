import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { onTestFinished } from 'vitest';

/**
 * A TCP balancer on a free port, which ends with the test.
 * @param choose the port of this machine, or the unix socket, for each connection; they are counted from 0
 * @returns its http URL
 */
export async function tcpBalancer(choose: (connection: number) => number | string | undefined): Promise<string> {
  let count = 0;
  const server = createServer((client) => {
    const to = choose(count++);
    if (to === undefined) return void client.destroy();
    const backend = typeof to === 'string' ? connect(to) : connect(to, '127.0.0.1');
    client.on('error', () => backend.destroy()).pipe(backend);
    backend.on('error', () => client.destroy()).pipe(client);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
