// `npm run bench -- --chain`: GetAppKey with the policy on a chain, beside the same KMS with a policy file.
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { createServer, request as forward } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { bringUp, type RunningSystem } from '../src/cli/dev/bring-up.ts';
import { DevelopmentChain } from '../src/cli/dev/chain/development-chain.ts';
import { startSystemChain } from '../src/cli/dev/chain/system-chain.ts';
import { freePort } from '../src/cli/dev/free-port.ts';
import { createWorkspace, type SystemChain } from '../src/cli/dev/workspace.ts';
import { appKeyRequest, cpuEach, type Target } from './measure.ts';
import { percentile } from './median.ts';

const [WARM_UP, ROUNDS, CALLS] = [2, 7, 5000];
/** As on Base. */
const BLOCK_SECONDS = 2;
const MAX_RATIO = 1.25;

/** @throws Error when the chain costs too much CPU, or a question is sent twice for one block */
export async function benchChain(directory: string): Promise<void> {
  const chain = await startSystemChain(directory);
  const requests: string[] = [];
  const urls = await Promise.all([requests, [], []].map((seen) => recordingProxy(chain.node.url, seen)));
  const systems = await Promise.all([
    start(join(directory, 'file')),
    start(join(directory, 'chain'), { ...chain, settings: { ...chain.settings, rpc_urls: urls } }),
  ]);
  try {
    const [file, onChain] = [getAppKey(systems[0]), getAppKey(systems[1])];
    await new DevelopmentChain(chain.node.url).rpc('evm_setIntervalMining', BLOCK_SECONDS);
    const rounds: { file: number; chain: number }[] = [];
    for (let round = -WARM_UP; round < ROUNDS; round++) {
      if (round === 0) rounds.length = requests.length = 0;
      rounds.push({ file: await cpuEach(file, CALLS), chain: await cpuEach(onChain, CALLS) });
    }
    const median = (of: (round: (typeof rounds)[number]) => number): number => percentile(rounds.map(of), 50);
    const ratio = median((round) => round.chain / round.file);
    const calls = requests.filter((request) => request.includes('eth_call'));
    const blocks = new Set(calls.map((call) => /"blockHash":"(\w+)"/.exec(call)?.[1])).size;
    const repeated = calls.length - new Set(calls).size;
    process.stdout.write(
      `GetAppKey, server CPU ms: file ${median((round) => round.file).toFixed(3)}, chain ${median((round) => round.chain).toFixed(3)}; ratio ${ratio.toFixed(2)}\n` +
        `${ROUNDS * CALLS} calls, ${blocks} blocks; to each of 3 endpoints ${requests.length} requests, ${calls.length} of them eth_call, ${repeated} repeated\n`,
    );
    if (ratio > MAX_RATIO || repeated > 0)
      throw new Error(`wanted a ratio of at most ${MAX_RATIO}, and no repeated eth_call`);
  } finally {
    await Promise.all(systems.map((system) => system.stop()));
  }
}

async function start(directory: string, chain?: SystemChain): Promise<RunningSystem> {
  const ports = { kms: await freePort(0), agent: await freePort(0) };
  const workspace = createWorkspace(directory, ports, Date.now() / 1000, { platform: 'tdx', gpus: 0, chain });
  const log = openSync(join(workspace.directory, 'log'), 'w');
  return bringUp(workspace, () => undefined, log).finally(() => closeSync(log));
}

function getAppKey({ system, processes }: RunningSystem): Target {
  const pid = processes.find(({ name }) => name === 'KMS')?.pid ?? -1;
  return { name: 'GetAppKey', pid, options: appKeyRequest(system) };
}

/** @param seen gets each request, without its id */
async function recordingProxy(node: string, seen: string[]): Promise<string> {
  const server = createServer((request, response) => {
    let body = '';
    request
      .on('data', (chunk: Buffer) => (body += chunk.toString()))
      .on('end', () => seen.push(body.replace(/"id":\d+/, '')));
    const upstream = forward(node, { method: 'POST', headers: request.headers }, (answer) => answer.pipe(response));
    request.pipe(upstream.on('error', () => response.destroy()));
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
