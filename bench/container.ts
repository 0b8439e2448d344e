// `npm run bench -- --container`: keys from the agent's container, beside those from the agent of an OS image.
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { bringUp } from '../src/cli/dev/bring-up.ts';
import type { Workspace } from '../src/cli/dev/workspace.ts';
import { type MachineAgent, startContainer } from './machine-agents.ts';
import { IDLE_MS } from './recorded-agent.ts';
import { residentMiB } from './resident-memory.ts';
import { MAX_IDLE_MIB, memory, print } from './rpc/comparisons.ts';
import { http2Load, prpcLoad } from './rpc/loads.ts';
import { alternate, type Load } from './rpc/rounds.ts';

const MAX_COST = 1.1;

const CALLS: readonly (readonly [name: string, load: (socket: string) => Load, calls: number])[] = [
  ['prpc GetKey', (socket) => prpcLoad(socket, ['GetKey']), 3_000],
  ['gRPC GetKey', (socket) => http2Load(socket, 'grpc'), 1_500],
];

/** A missed bound sets the exit code. @param loadSeconds of mixed calls, for the peak of the memory */
export async function benchContainer(workspace: Workspace, loadSeconds: number): Promise<void> {
  const log = openSync(join(workspace.directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log, { withAgent: false });
  const agents: MachineAgent[] = [];
  try {
    const { container, ofImage } = await startContainer(workspace);
    agents.push(container, ofImage);
    await delay(IDLE_MS);
    const detail = `${residentMiB(ofImage.pid).toFixed(0)} in the OS image, with a simulated device`;
    print({ name: 'MiB idle, container', value: residentMiB(container.pid), atMost: MAX_IDLE_MIB, detail });
    for (const [name, loadOf, calls] of CALLS) {
      const of = ({ pid, socket }: MachineAgent) => ({ pid, load: loadOf(socket) });
      const ratio = await alternate<string>({ [name]: of(container), 'the OS image': of(ofImage) }, calls);
      print(ratio(name, 'the OS image', MAX_COST));
    }
    (await memory('container', container, loadSeconds)).forEach(print);
  } finally {
    for (const agent of agents) await agent.stop();
    await running.stop();
    closeSync(log);
  }
}
