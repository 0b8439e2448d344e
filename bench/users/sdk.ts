// The part `sdk`: the packed TypeScript SDK beside upstream's.
import type { Bench } from './bench.js';
import { userProject } from './project.js';
import { compareSdks } from './sdk/agent-calls.js';
import { nodeProgram, upstreamSdk } from './sdk/node-programs.js';

export async function bench(inputs: Bench): Promise<void> {
  const ours = [...nodeProgram(await userProject(inputs), 'agent-caller'), '@dstack/sdk'];
  await compareSdks(inputs, { name: 'TypeScript', ours, upstream: await upstreamSdk(inputs), keys: 600, atMost: 0.6 });
}
