// The same calls through one of our SDKs and through one of upstream's, against one agent.
import { cpuDuring, inRounds } from '../../rpc/rounds.ts';
import { type Bench, scaled } from '../bench.ts';
import { type Command, type Program, startProgram } from './program.ts';
import type { AgentOrder } from './programs/orders.ts';
import { printRatio } from './print-ratio.ts';
import { fileOf, GROWTH, MIB } from './sizes.ts';

const BOTH = 'caller and agent';

export interface Comparison {
  readonly name: string;
  /** Each of the two gets the agent's socket as its last argument. */
  readonly ours: Command;
  readonly upstream: Command;
  /** How the rows name `upstream`. */
  readonly upstreamName?: string;
  /** The calls of `getKey` in a round at scale 1. */
  readonly keys: number;
  /** The bound of `getKey`. */
  readonly atMost: number | null;
}

export async function compareSdks(inputs: Bench, comparison: Comparison): Promise<void> {
  const { draws, schedule } = inputs;
  const { name, upstreamName = "upstream's", atMost } = comparison;
  const agent = await inputs.servers.agent(inputs.installed);
  const ours = startProgram<AgentOrder>([...comparison.ours, agent.socket]);
  const upstream = startProgram<AgentOrder>([...comparison.upstream, agent.socket]);

  async function costOf(caller: Program<AgentOrder>, order: AgentOrder): Promise<number> {
    const calls = 'names' in order ? order.names.length : order.calls;
    return (await cpuDuring([caller.pid, agent.pid], () => caller.ask(order))) / calls;
  }

  async function compareKeys(what: string, nextName: () => string): Promise<void> {
    const order = (): AgentOrder => ({ names: Array.from({ length: scaled(inputs, comparison.keys) }, nextName) });
    const sides = { ours: () => costOf(ours, order()), upstream: () => costOf(upstream, order()) };
    const rounds = await inRounds(sides, schedule);
    printRatio(`${name} getKey, ${what} : ${upstreamName}`, rounds, ['ours', 'upstream'], atMost, BOTH);
  }

  async function compareSignatures(): Promise<void> {
    const bytes = scaled(inputs, draws.between(2 * MIB, 4 * MIB));
    const large = { file: fileOf(inputs, bytes), calls: 1 };
    const tenth = { file: fileOf(inputs, Math.ceil(bytes / GROWTH)), calls: GROWTH };
    const sides = {
      tenth: () => costOf(ours, tenth),
      ours: () => costOf(ours, large),
      upstream: () => costOf(upstream, large),
    };
    const [rounds, note] = [await inRounds(sides, schedule), `${BOTH}, ${bytes} bytes`];
    printRatio(`${name} sign, large : ${upstreamName}`, rounds, ['ours', 'upstream'], null, note);
    printRatio(`${name} sign, large : a tenth`, rounds, ['ours', 'tenth'], GROWTH, note);
  }

  try {
    const oneName = draws.name();
    await compareKeys('one name', () => oneName);
    await compareKeys('new names', () => draws.name());
    await compareSignatures();
  } finally {
    ours.end();
    upstream.end();
  }
}
