import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';

export interface Cost {
  /** Of all threads and children. */
  readonly cpuMs: number;
  readonly peakMiB: number;
  readonly stdout: string;
}

export interface CommandOptions {
  /** Beside a bare environment: a variable such as NODE_EXTRA_CA_CERTS makes every start of Node dearer. */
  readonly env?: Readonly<Record<string, string>>;
  /** The expected exit status. */
  readonly status?: number;
}

/** Node cannot ask for the CPU time of a child, and the `times` of bash can. */
const TIMED = '"$@"; status=$?; times >&3; exit $status';
const PRINT_PEAK = `data:text/javascript,process.on('exit', () => process.getBuiltinModule('fs').writeSync(3, process.resourceUsage().maxRSS + ' KiB '))`;

/** Runs Node to its end, with `directory` as its folder and its home. @throws Error for another exit status */
export async function costOfNode(
  args: readonly string[],
  directory: string,
  { env = {}, status = 0 }: CommandOptions = {},
): Promise<Cost> {
  const child = spawn('bash', ['--norc', '-c', TIMED, 'bash', process.execPath, '--import', PRINT_PEAK, ...args], {
    cwd: directory,
    env: { PATH: process.env['PATH'], HOME: directory, TMPDIR: directory, ...env },
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
  });
  const outputs = Promise.all(child.stdio.slice(1).map((stream) => text(stream as Readable)));
  const [[exit], [stdout = '', stderr = '', usage = '']] = await Promise.all([once(child, 'close'), outputs]);
  if (exit !== status) throw new Error(`node ${args.join(' ')} ended with ${exit}\n${(stdout + stderr).slice(-2000)}`);
  const seconds = [...usage.matchAll(/(\d+)m([\d.]+)s/g)].slice(2).map(([, m, s]) => 60 * Number(m) + Number(s));
  const kib = [...usage.matchAll(/(\d+) KiB/g)].map(([, size]) => Number(size));
  return { cpuMs: 1000 * seconds.reduce((sum, one) => sum + one), peakMiB: Math.max(...kib) / 1024, stdout };
}
