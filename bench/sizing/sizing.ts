// `npm run bench`: the figures to size a fleet by, at the usual load and at ten times that.
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Workspace } from '../../src/cli/dev/workspace.js';
import { installedPackage } from '../installed-package.js';
import { cpuMillis } from '../measure.js';
import { percentile } from '../median.js';
import { peakMiB } from '../resident-memory.js';
import { CHECKOUT, Servers } from '../rpc/servers.js';
import { agentCalls, type Call } from './calls.js';
import { serverPid } from './server-pid.js';
import { agentStarter, kmsStarter, type Programs, type Service, verifierStarter } from './services.js';

const CALLERS = [32, 320] as const;
const UPSTREAM = { agent: 'dstack-simulator', kms: 'dstack-kms', verifier: 'dstack-verifier' } as const;
const HEAD = ['call', 'callers', 'CPU ms', 'calls/s', 'p99 ms', 'peak MiB', 'failed'];

interface Figure {
  readonly name: string;
  readonly callers: number;
  /** CPU of all the server's threads for one call. */
  readonly cpuMs: number;
  readonly perSecond: number;
  readonly p99Ms: number;
  /** The most that the server has had since its start. */
  readonly peakMiB: number;
  readonly failures: number;
  readonly perCall: Readonly<Record<string, number>>;
}

export interface SizingOptions {
  /** A folder with upstream's programs, or the socket of a running guest agent. */
  readonly peer: string | undefined;
  readonly seconds: number;
  readonly json: boolean;
}

/** Prints the figures. A failed call at the usual load sets the exit code. Above that, a service may refuse calls. */
export async function benchSizing(workspace: Workspace, { peer, seconds, json }: SizingOptions): Promise<void> {
  const servers = new Servers(workspace.directory);
  const hasPrograms = peer !== undefined && statSync(peer).isDirectory();
  const installed = await installedPackage(CHECKOUT, workspace.directory);
  const ours: Programs = { isOurs: true, start: (name, config) => servers.dstack(installed, [name, '-c', config]) };
  const theirs: Programs = {
    isOurs: false,
    start: (name, config) => servers.program(resolve(String(peer), UPSTREAM[name]), ['-c', config]),
  };
  const starters = {
    agent: agentStarter(workspace),
    KMS: await kmsStarter(workspace),
    Verifier: verifierStarter(workspace),
  };
  const figures: Figure[] = [];
  if (!json) process.stdout.write(`${line(HEAD)}  for each call\n`);
  for (const [name, start] of Object.entries(starters)) {
    const sides = new Map([[name, await start(ours)]]);
    if (hasPrograms) sides.set(`peer ${name}`, await start(theirs));
    else if (peer !== undefined && name === 'agent')
      sides.set('peer agent', { pid: await serverPid(peer), calls: agentCalls(peer), counters: {} });
    for await (const figure of sideBySide(sides, seconds)) {
      figures.push(figure);
      if (!json) process.stdout.write(row(figure));
    }
    servers.stop();
  }
  if (json) process.stdout.write(`${JSON.stringify(figures, null, 2)}\n`);
  if (figures.some(({ failures, callers }) => failures > 0 && callers === CALLERS[0])) process.exitCode = 1;
}

/** The services take each kind of call one right after the other. A first pass warms them up. */
async function* sideBySide(sides: ReadonlyMap<string, Service>, seconds: number): AsyncGenerator<Figure> {
  const names = new Set([...sides.values()].flatMap(({ calls }) => Object.keys(calls)));
  for (const [pass, callers] of [CALLERS[0], ...CALLERS].entries())
    for (const name of names)
      for (const [side, service] of sides) {
        const kind = service.calls[name];
        if (kind === undefined) continue;
        const calls = await kind.prepare(Math.ceil(kind.perSecond * seconds));
        const figure = await measure(`${side} ${name}`, service, calls, callers);
        if (pass > 0) yield figure;
      }
}

/** Each caller makes its next call as soon as the last one is answered. */
async function measure(
  name: string,
  { pid, counters }: Service,
  calls: readonly Call[],
  callers: number,
): Promise<Figure> {
  const times: number[] = [];
  const failures: unknown[] = [];
  const waiting = calls.values();
  const keepCalling = async (_: unknown, caller: number): Promise<void> => {
    for (const call of waiting) {
      const sent = performance.now();
      await call(caller).then(
        () => times.push(performance.now() - sent),
        (error: unknown) => failures.push(error),
      );
    }
  };
  const totals = Object.entries(counters).map(([unit, read]) => ({ unit, read, before: read() }));
  const [cpu, began] = [cpuMillis(pid), performance.now()];
  await Promise.all(Array.from({ length: callers }, keepCalling));
  if (failures.length > 0) process.stderr.write(`${name}: ${String(failures[0])}\n`);
  return {
    name,
    callers,
    cpuMs: (cpuMillis(pid) - cpu) / times.length,
    perSecond: (1000 * times.length) / (performance.now() - began),
    p99Ms: percentile(times, 99),
    peakMiB: peakMiB(pid),
    failures: failures.length,
    perCall: Object.fromEntries(totals.map(({ unit, read, before }) => [unit, (read() - before) / times.length])),
  };
}

function row(figure: Figure): string {
  const whole = [figure.perSecond, figure.p99Ms, figure.peakMiB, figure.failures].map((value) => value.toFixed(0));
  const more = Object.entries(figure.perCall).map(([unit, value]) => `  ${Number(value.toFixed(2))} ${unit}`);
  return `${line([figure.name, String(figure.callers), figure.cpuMs.toFixed(3), ...whole])}${more.join('')}\n`;
}

function line([name = '', ...cells]: readonly string[]): string {
  return name.padEnd(36) + cells.map((cell) => cell.padStart(9)).join('');
}
