// The part `sdk-tls`: the verifying `fetch` and `mutualTls`, each beside Node's own client on a kept connection.
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { bringUp, type RunningSystem } from '../../../src/cli/dev/bring-up.ts';
import { expectFileOf } from '../../../src/cli/dev/expectations.ts';
import { freePort } from '../../../src/cli/dev/free-port.ts';
import { createWorkspace, type Workspace } from '../../../src/cli/dev/workspace.ts';
import { cpuDuring, inRounds } from '../../rpc/rounds.ts';
import { type Bench, scaled } from '../bench.ts';
import { userProject } from '../project.ts';
import { nodeProgram } from './node-programs.ts';
import { type Program, startProgram } from './program.ts';
import type { EchoOrder, Site, TlsSetUp, Way } from './programs/orders.ts';
import { printRatio } from './print-ratio.ts';
import { fileOf, GROWTH, MIB } from './sizes.ts';

const SMALL_CALLS = 200;

/** Each of ours, and the plain client beside it. */
const PAIRS: readonly (readonly [Way, Way])[] = [
  ['verifying fetch', 'fetch'],
  ['mutualTls fetch', 'fetch'],
  ['mutualTls', 'node:https'],
];

export async function bench(inputs: Bench): Promise<void> {
  const { directory } = inputs;
  const project = await userProject(inputs);
  const ports = { kms: await freePort(0), agent: await freePort(0) };
  const workspace = createWorkspace(join(directory, 'system'), ports, Date.now() / 1000);
  const log = openSync(join(directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log).finally(() => closeSync(log));
  const server = startProgram<string, Site>([...nodeProgram(project, 'echo-server'), running.system.agentSocket]);
  try {
    const site = await server.ask(join(directory, 'site.pem'));
    const caller = [...nodeProgram(project, 'echo-caller'), JSON.stringify(setUpOf(workspace, running, site))];
    await compareClients(inputs, server.pid, (way) => startProgram([...caller, way]));
  } finally {
    server.end();
    await running.stop();
  }
}

function setUpOf(workspace: Workspace, { system }: RunningSystem, site: Site): TlsSetUp {
  const { agentSocket, appId, verification } = system;
  return { ...site, ...verification, agentSocket, appId, expectFile: expectFileOf(workspace) };
}

async function compareClients(inputs: Bench, server: number, start: (way: Way) => Program<EchoOrder>): Promise<void> {
  const { draws, schedule } = inputs;
  const bytes = scaled(inputs, draws.between(4 * MIB, 8 * MIB));
  const loads = {
    GET: { file: null, calls: scaled(inputs, SMALL_CALLS) },
    small: { file: fileOf(inputs, draws.between(100, 1000)), calls: scaled(inputs, SMALL_CALLS) },
    large: { file: fileOf(inputs, bytes), calls: 1 },
    tenth: { file: fileOf(inputs, Math.ceil(bytes / GROWTH)), calls: GROWTH },
  };
  type Side = `${Way}, ${keyof typeof loads}`;
  const callers = [...new Set(PAIRS.flat())].map((way) => ({ way, caller: start(way) }));
  const sides = Object.entries(loads).flatMap(([load, order]) =>
    callers
      .filter(({ way }) => load !== 'tenth' || PAIRS.some(([ours]) => ours === way))
      .map(({ way, caller }) => [
        `${way}, ${load}`,
        async (): Promise<number> => (await cpuDuring([caller.pid, server], () => caller.ask(order))) / order.calls,
      ]),
  );
  const rounds = await inRounds<Side>(Object.fromEntries(sides), schedule).finally(() => {
    for (const { caller } of callers) caller.end();
  });
  const [both, large] = ['caller and server', `caller and server, ${bytes} bytes each way`];
  for (const [ours, plain] of PAIRS) {
    printRatio(`${ours}, GET : ${plain}`, rounds, [`${ours}, GET`, `${plain}, GET`], null, both);
    printRatio(`${ours}, small POST : ${plain}`, rounds, [`${ours}, small`, `${plain}, small`], null, both);
    printRatio(`${ours}, large POST : ${plain}`, rounds, [`${ours}, large`, `${plain}, large`], null, large);
    printRatio(`${ours}, large POST : a tenth`, rounds, [`${ours}, large`, `${ours}, tenth`], GROWTH, large);
  }
}
