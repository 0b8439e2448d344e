// Runs `dstack` with a clock of its own.
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { DSTACK } from '../../bin/command.ts';

/** Standard input closes however the test ends, so no process outlives it. */
const END_WITH_TEST = "process.stdin.on('end', () => process.kill(process.pid, 'SIGKILL')).resume().unref();";

/** Node dates its HTTP responses by a clock that the global does not reach. */
const shiftedClock = (seconds: number): string => `
  const real = Date.now;
  Date.now = () => real() + ${seconds * 1000};
  globalThis.Date = new Proxy(Date, {
    construct: (target, given, heir) => Reflect.construct(target, given.length > 0 ? given : [Date.now()], heir),
  });
  const { prototype } = process.getBuiltinModule('node:http').ServerResponse;
  const { writeHead } = prototype;
  prototype.writeHead = function (...given) {
    if (this.sendDate) this.setHeader('Date', new Date().toUTCString());
    return writeHead.apply(this, given);
  };`;

export interface Surroundings {
  readonly cwd: string;
  /** Seconds by which its clock is ahead. */
  readonly shift: number;
  readonly env?: Readonly<Record<string, string>>;
}

export interface Ended {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

function start(program: string, args: readonly string[], { cwd, shift, env }: Surroundings) {
  const prelude = `data:text/javascript,${encodeURIComponent(END_WITH_TEST + (shift === 0 ? '' : shiftedClock(shift)))}`;
  return spawn(process.execPath, ['--import', prelude, program, ...args], { cwd, env: { ...process.env, ...env } });
}

export function startKms(surroundings: Surroundings): ChildProcessWithoutNullStreams {
  return start(DSTACK, ['kms', '--config', 'kms.toml'], surroundings);
}

export async function runCommand(args: readonly string[], surroundings: Surroundings): Promise<Ended> {
  const child = start(DSTACK, args, surroundings);
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  return { status: child.exitCode, stdout, stderr };
}
