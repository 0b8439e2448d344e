// Part of `npm run bench`: the figures of gRPC, handshakes and memory that have a bound.
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { bringUp, type RunningSystem } from '../../src/cli/dev/bring-up.ts';
import { freePort } from '../../src/cli/dev/free-port.ts';
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { installedPackage } from '../installed-package.ts';
import { residentMiB } from '../resident-memory.ts';
import { appContext, handshakeLoad, http2Load, PRPC, prpcLoad } from './loads.ts';
import { alternate, type Contender, type Result } from './rounds.ts';
import { CHECKOUT, type Server, Servers } from './servers.ts';

export interface Comparisons {
  readonly grpc: boolean;
  readonly handshake: boolean;
  /** Seconds of load before memory is read; null to leave that out. */
  readonly memorySeconds: number | null;
}

/** Bounds of resident memory under load. */
export const MAX_MIB = { agent: 135, KMS: 130 } as const;
export const MAX_IDLE_MIB = 80;
/** A call may cost this many times the CPU of one to a bare Connect server. */
export const MAX_CONNECT_COST = 1.3;
const GRPC_CALLS = 1_500;
const HANDSHAKES = 160;

/** Prints the figures. A missed bound sets the exit code. */
export async function compare(workspace: Workspace, { grpc, handshake, memorySeconds }: Comparisons): Promise<void> {
  const servers = new Servers(workspace.directory);
  const report = async (results: Promise<readonly Result[]>): Promise<void> => {
    for (const result of await results.finally(() => servers.stop())) print(result);
  };
  if (grpc) await report(grpcCost(servers));
  if (!handshake && memorySeconds === null) return;
  const log = openSync(join(workspace.directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log, { withAgent: false });
  try {
    if (handshake) await report(handshakeCost(servers, running));
    if (memorySeconds === null) return;
    const installed = await installedPackage(CHECKOUT, workspace.directory);
    await report(memory('dstack simulator', await servers.agent(installed), memorySeconds));
    await report(memory('socket activation', await servers.activatedAgent(installed), memorySeconds));
    await report(memory('dstack agent with a KMS', await servers.agentOf(workspace, installed), memorySeconds));
  } finally {
    await running.stop();
    closeSync(log);
  }
}

export function print({ name, value, atMost, atLeast, detail, digits = 2 }: Result): void {
  const met = (atMost === null || value <= atMost) && (atLeast === undefined || value >= atLeast);
  const lowerBound = atLeast === undefined ? '' : `${met ? 'reaches' : 'BELOW'} ${atLeast}`;
  const bound = atMost === null ? lowerBound : `${met ? 'within' : 'ABOVE'} ${atMost}`;
  process.stdout.write(`${name.padEnd(52)} ${value.toFixed(digits).padStart(6)}  ${bound.padEnd(11)}  ${detail}\n`);
  if (!met) process.exitCode = 1;
}

async function grpcCost(servers: Servers): Promise<Result[]> {
  const over = (protocol: 'grpc' | 'grpc-web', { pid, socket }: Server): Contender => ({
    pid,
    load: http2Load(socket, protocol),
  });
  const [agent, bare] = [await servers.agent(), await servers.bareConnect()];
  const ratio = await alternate(
    {
      'gRPC GetKey': over('grpc', agent),
      'bare Connect, gRPC': over('grpc', bare),
      'gRPC-Web GetKey': over('grpc-web', agent),
      'bare Connect, gRPC-Web': over('grpc-web', bare),
    },
    GRPC_CALLS,
  );
  return [
    ratio('gRPC GetKey', 'bare Connect, gRPC', MAX_CONNECT_COST),
    ratio('gRPC-Web GetKey', 'bare Connect, gRPC-Web', MAX_CONNECT_COST),
  ];
}

async function handshakeCost(servers: Servers, { system, processes }: RunningSystem): Promise<Result[]> {
  const context = appContext(system);
  const port = await freePort(0);
  const ratio = await alternate(
    {
      'KMS GetAppKey, new connection': { pid: processes[0]?.pid ?? -1, load: handshakeLoad(system.kmsUrl, context) },
      'bare mTLS': {
        pid: await servers.mtls(port, system.kmsKeys),
        load: handshakeLoad(`https://localhost:${port}`, context),
      },
    },
    HANDSHAKES,
  );
  return [ratio('KMS GetAppKey, new connection', 'bare mTLS', 1.5)];
}

/** The highest resident memory during calls of six prpc methods and of gRPC, over 32 connections each. */
export async function memory(name: string, { pid, socket }: Server, seconds: number): Promise<Result[]> {
  const loads = [prpcLoad(socket, Object.keys(PRPC) as (keyof typeof PRPC)[]), http2Load(socket, 'grpc')];
  const before = residentMiB(pid);
  let [calls, peak] = [0, 0];
  for (const end = performance.now() + seconds * 1000; performance.now() < end; calls += 500 * loads.length) {
    await Promise.all(loads.map((load) => load(500)));
    peak = Math.max(peak, residentMiB(pid));
  }
  const detail = `${before.toFixed(0)} before, ${residentMiB(pid).toFixed(0)} after ${calls} calls in ${seconds} s`;
  return [{ name: `MiB at the peak of mixed load, ${name}`, value: peak, atMost: MAX_MIB.agent, detail }];
}
