// `npm run bench -- --sizing`: the figures to size a fleet by, at the usual load and at ten times that.
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { installedPackage } from '../installed-package.ts';
import { CHECKOUT, Servers } from '../rpc/servers.ts';
import { Hardware } from '../users/hardware.ts';
import { agentCalls } from './calls.ts';
import { CALLERS, type Figure, measure } from './load.ts';
import { serverPid } from './server-pid.ts';
import { agentStarter, kmsStarter, type Programs, type Service, UPSTREAM, verifierStarter } from './services.ts';

const HEAD = ['call', 'callers', 'CPU ms', 'calls/s', 'p99 ms', 'peak MiB', 'failed'];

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
  const hardware = await Hardware.start(workspace.seed);
  const starters = {
    agent: agentStarter(workspace.directory),
    KMS: (await kmsStarter(workspace, hardware)).start,
    Verifier: verifierStarter(workspace.directory, hardware),
  };
  const figures: Figure[] = [];
  if (!json) process.stdout.write(`${line(HEAD)}  for each call\n`);
  for (const [name, start] of Object.entries(starters)) {
    const sides = new Map<string, Service>([[name, await start(ours)]]);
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

function row(figure: Figure): string {
  const whole = [figure.perSecond, figure.p99Ms, figure.peakMiB, figure.failures].map((value) => value.toFixed(0));
  const more = Object.entries(figure.perCall).map(([unit, value]) => `  ${Number(value.toFixed(2))} ${unit}`);
  return `${line([figure.name, String(figure.callers), figure.cpuMs.toFixed(3), ...whole])}${more.join('')}\n`;
}

function line([name = '', ...cells]: readonly string[]): string {
  return name.padEnd(36) + cells.map((cell) => cell.padStart(9)).join('');
}
