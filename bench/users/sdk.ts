// The part `sdk`: the packed TypeScript SDK beside upstream's.
import type { Bench } from './bench.ts';
import { userProject } from './project.ts';
import { compareSdks } from './sdk/agent-calls.ts';
import { nodeProgram, upstreamSdk } from './sdk/node-programs.ts';

export async function bench(inputs: Bench): Promise<void> {
  const ours = [...nodeProgram(await userProject(inputs), 'agent-caller'), '@dstack/sdk'];
  await compareSdks(inputs, { name: 'TypeScript', ours, upstream: await upstreamSdk(inputs), keys: 600, atMost: 0.6 });
}
