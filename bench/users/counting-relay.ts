import { once } from 'node:events';
import { connect, createServer, type Server } from 'node:net';

export interface Traffic {
  readonly connections: number;
  /** From the server, with those of TLS. */
  readonly bytes: number;
}

/** Passes TCP from one port of this machine to another, and counts it. */
export class CountingRelay {
  #traffic = { connections: 0, bytes: 0 };
  readonly #server: Server;

  constructor(serverPort: number) {
    this.#server = createServer({ noDelay: true }, (client) => {
      const server = connect({ port: serverPort, host: '127.0.0.1', noDelay: true });
      const traffic = this.#traffic;
      traffic.connections++;
      server.on('data', (chunk: Buffer) => (traffic.bytes += chunk.length));
      client.on('error', () => server.destroy()).pipe(server);
      server.on('error', () => client.destroy()).pipe(client);
    });
  }

  async listen(port: number): Promise<void> {
    await once(this.#server.listen(port, '127.0.0.1').unref(), 'listening');
  }

  /** The result of `work`, with the traffic of the connections that began meanwhile. */
  async during<T>(work: () => Promise<T>): Promise<T & Traffic> {
    this.#traffic = { connections: 0, bytes: 0 };
    return { ...(await work()), ...this.#traffic };
  }

  close(): void {
    this.#server.close();
  }
}
