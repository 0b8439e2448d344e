// `npm run bench -- --quoting`: calls that need a quote, on a host with a quoting service on vsock and on one without.
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { closeSync, mkdirSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { agentUp, bringUp } from '../../src/cli/dev/bring-up.ts';
import { unixClient } from '../../src/cli/dev/http.ts';
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { print } from '../rpc/comparisons.ts';
import { CHECKOUT, Servers } from '../rpc/servers.ts';

const AGENT = fileURLToPath(new URL('tdx-agent.js', import.meta.url));
const CALLERS = 4;
const MIN_GAIN = 50;
const REQUESTS: Readonly<Record<string, () => object>> = {
  GetQuote: () => ({ report_data: randomBytes(32).toString('hex') }),
  GetTlsKey: () => ({ subject: 'bench', usage_ra_tls: true }),
};

export async function benchQuoting(workspace: Workspace, seconds: number): Promise<void> {
  const shim = join(workspace.directory, 'vsock-shim.so');
  const source = join(CHECKOUT, 'test/support/native/vsock-shim.cc');
  execFileSync(process.env['CXX'] ?? 'c++', ['-std=c++23', '-O1', '-fPIC', '-shared', source, '-o', shim]);
  const log = openSync(join(workspace.directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log, { withAgent: false });
  try {
    const vsock = await ratesOver('vsock', workspace, shim, seconds);
    const configfs = await ratesOver('configfs', workspace, shim, seconds);
    for (const [method, rate] of vsock) {
      const slow = Number(configfs.get(method));
      const detail = `${rate.toFixed(1)} and ${slow.toFixed(2)} calls a second`;
      print({ name: `${method}, vsock : configfs`, value: rate / slow, atMost: null, atLeast: MIN_GAIN, detail });
    }
  } finally {
    await running.stop();
    closeSync(log);
  }
}

async function ratesOver(
  way: string,
  workspace: Workspace,
  shim: string,
  seconds: number,
): Promise<Map<string, number>> {
  const { directory, paths } = workspace;
  const [servers, folder, rates] = [new Servers(directory), join(directory, way), new Map<string, number>()];
  mkdirSync(folder);
  const variables = [`LD_PRELOAD=${shim}`, `SHIM_VSOCK=${join(folder, 'host.sock')}`];
  const agent = servers.program('env', [...variables, process.execPath, AGENT, paths.agentConfig, folder, way]);
  const client = unixClient(paths.agentSocket);
  try {
    await agentUp(workspace, agent);
    for (const [method, request] of Object.entries(REQUESTS)) {
      const call = async (): Promise<void> => {
        const { status, text } = await client.post(`/${method}`, request());
        if (status !== 200) throw new Error(`${method}: ${text}`);
      };
      await call();
      const began = performance.now();
      let calls = 0;
      const keepCalling = async (): Promise<void> => {
        for (; performance.now() - began < seconds * 1000; calls++) await call();
      };
      await Promise.all(Array.from({ length: CALLERS }, keepCalling));
      rates.set(method, (calls * 1000) / (performance.now() - began));
    }
    return rates;
  } finally {
    await client.close();
    await agent.stop();
  }
}
