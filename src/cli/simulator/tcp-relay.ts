import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';

/**
 * Passes TCP connections on to a unix socket, for clients that cannot reach its file. Rejects with the system's error
 * when it cannot listen there.
 */
export async function relayToUnix(path: string, host: string, port: number): Promise<Server> {
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (outside) => {
    const inside = connect({ path, allowHalfOpen: true });
    join(outside, inside);
    join(inside, outside);
  });
  server.listen(port, host);
  await once(server, 'listening');
  return server;
}

function join(from: Socket, to: Socket): void {
  from.pipe(to);
  from.once('error', () => to.destroy());
  from.once('close', () => to.destroy());
}
