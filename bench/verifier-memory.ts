// `npm run bench -- --verifier-memory`: the memory of a Verifier must not grow with the number of its verdicts.
import { randomBytes } from 'node:crypto';
import { Agent } from 'node:http';
import { installedPackage } from './installed-package.ts';
import { residentMiB } from './resident-memory.ts';
import { print } from './rpc/comparisons.ts';
import { CHECKOUT, Servers } from './rpc/servers.ts';
import { from, KEEP_ALIVE, post } from './sizing/calls.ts';
import { CALLERS, measure } from './sizing/load.ts';
import { verifierStarter } from './sizing/services.ts';
import { Hardware } from './users/hardware.ts';
import { freshBodies, UPSTREAM_WAY, WAYS } from './verify-requests.ts';

const IN_A_ROUND = 500;
const VERDICTS = 100_000;
const MAX_GROWTH = 1.1;

/** The heap rises and falls with each collection, so each fifth of the run counts with its lowest sample. */
export async function benchVerifierMemory(directory: string): Promise<void> {
  const [servers, installed] = [new Servers(directory), await installedPackage(CHECKOUT, directory)];
  const hardware = await Hardware.start(randomBytes(32));
  const start = (name: string, config: string) => servers.dstack(installed, [name, '-c', config]);
  const service = await verifierStarter(directory, hardware)({ isOurs: true, start });
  const [machine, agent] = [hardware.machine('tdx', 'running'), new Agent(KEEP_ALIVE)];
  const samples: Record<'resident memory' | 'heap of the main thread', number>[] = [];
  while (samples.length * IN_A_ROUND < VERDICTS)
    for (const way of [...WAYS, UPSTREAM_WAY]) {
      const calls = (await freshBodies(machine, way, IN_A_ROUND)).map(
        (body) => (caller: number) =>
          post({ ...from(caller, service.port), agent }, way.path, body, way.accepted, way.type),
      );
      if ((await measure(way.name, service, calls, CALLERS[0])).failures > 0) throw new Error('a call has failed');
      const metrics = await (await fetch(`http://127.0.0.1:${service.port}/metrics`)).text();
      const heap = Number(/^nodejs_heap_size_used_bytes (\d+)/m.exec(metrics)?.[1]) / 2 ** 20;
      samples.push({ 'resident memory': residentMiB(service.pid), 'heap of the main thread': heap });
    }
  servers.stop();
  for (const name of ['resident memory', 'heap of the main thread'] as const) {
    const fifths = [0, 1, 2, 3, 4].map((at) =>
      Math.min(...samples.slice((at * samples.length) / 5, ((at + 1) * samples.length) / 5).map((one) => one[name])),
    );
    const [, second = NaN, , , last = NaN] = fifths;
    const detail = `${fifths.map((mib) => mib.toFixed(0)).join(', ')} MiB`;
    print({ name: `${name}, last fifth : second`, value: last / second, atMost: MAX_GROWTH, detail });
  }
}
