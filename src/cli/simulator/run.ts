import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { basename } from 'node:path';
import { requireSecp256k1Binding } from '../../lib/crypto/secp256k1-choice.ts';
import { type FixtureSimulator, type FixtureSimulatorOptions, startFixtureSimulator } from './fixture-simulator.ts';
import { serve } from '../../daemon/serve.ts';
import { becomeService } from '../../daemon/service-process.ts';
import { curlOf } from '../announcement.ts';

export interface TcpAddress {
  readonly host: string;
  readonly port: number;
}

export interface SimulatorOptions extends FixtureSimulatorOptions {
  /** Where the first socket is served on TCP too; the others follow on the next ports. */
  readonly tcp?: TcpAddress;
  readonly logLevel: string;
}

/** Runs a guest agent on recorded evidence until it is stopped. */
export async function runSimulator({ tcp, logLevel, ...options }: SimulatorOptions): Promise<void> {
  const service = becomeService(logLevel);
  requireSecp256k1Binding();
  // The reader of the output may leave; the simulator keeps running.
  process.stdout.on('error', () => undefined);
  const say = (where: string): void => void process.stdout.write(`listening on ${where}\n`);
  const relays: Server[] = [];
  let simulator: FixtureSimulator | null = null;
  await serve(service, {
    async start() {
      simulator = await startFixtureSimulator(options, { log: service.log, tappdBesideGuest: tcp !== undefined });
      for (const [at, { address }] of simulator.listeners.entries()) {
        if (address.kind !== 'unix') {
          say(`port ${address.port}`);
          continue;
        }
        say(address.path);
        if (tcp === undefined) continue;
        const port = tcp.port + at;
        relays.push(await relayToUnix(address.path, tcp.host, port));
        say(`port ${port}, for ${basename(address.path)}`);
      }
      const first = simulator.listeners[0]?.address;
      if (first?.kind === 'unix')
        service.announce(['Serving the simulator. In another terminal, try it:', `  ${curlOf(first, '/Info')}`]);
    },
    async stop(graceMs) {
      for (const relay of relays) relay.close();
      await simulator?.stop(graceMs);
    },
  });
}

/**
 * Passes TCP connections on to a unix socket, for clients that cannot reach its file. Rejects with the system's error
 * when it cannot listen there.
 */
async function relayToUnix(path: string, host: string, port: number): Promise<Server> {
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
