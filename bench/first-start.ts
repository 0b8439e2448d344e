// `npm run bench -- --start --against <checkout>`: the first `npm start` in a fresh clone of each checkout's last commit,
// and later starts of `dstack dev`.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { shellWord } from '../src/cli/shell-word.js';
import { installedPackage } from './installed-package.js';
import { median } from './median.js';
import { print } from './rpc/comparisons.js';
import { CHECKOUT } from './rpc/servers.js';

const FIRST_ROUNDS = 3;
const LATER_ROUNDS = 9;
const FREE_PORTS = '--kms-port 0 --agent-port 0';

interface Start {
  readonly seconds: number;
  /** The longest time without output, in seconds. */
  readonly silence: number;
}

type Pair<T> = readonly [ours: T, theirs: T];

export async function benchStart(directory: string, against: string | undefined): Promise<void> {
  if (against === undefined) throw new Error('--start needs --against <checkout>');
  const firsts: Pair<Start>[] = [];
  const homes = [join(directory, 'ours'), join(directory, 'theirs')] as const;
  for (let round = 0; round < FIRST_ROUNDS; round++)
    firsts.push([await firstStart(CHECKOUT, homes[0]), await firstStart(resolve(against), homes[1])]);
  printTimes('fresh clone to ready', firsts, 0.6);
  const longest = (side: 0 | 1): number => Math.max(...firsts.map((round) => round[side].silence));
  print({ name: 'longest silence, s', value: longest(0), atMost: 5, detail: `beside ${longest(1).toFixed(1)} s` });
  const clones = [join(homes[0], 'clone'), join(homes[1], 'clone')] as const;
  const [ours, theirs] = [megabytes(clones[0]), megabytes(clones[1])];
  print({ name: 'size of the clone', value: ours / theirs, atMost: 0.5, detail: `${ours} : ${theirs} MB` });

  printTimes('second start, in a clone', await laterStarts(clones, directory), 0.7);
  const packages = [
    await installedPackage(clones[0], directory),
    await installedPackage(clones[1], directory),
  ] as const;
  printTimes('second start, from the package', await laterStarts(packages, directory), 0.7);
}

function printTimes(name: string, rounds: readonly Pair<Start>[], atMost: number): void {
  const seconds = (side: 0 | 1): string => median(rounds.map((round) => round[side].seconds)).toFixed(2);
  const value = median(rounds.map(([ours, theirs]) => ours.seconds / theirs.seconds));
  print({ name, value, atMost, detail: `${seconds(0)} : ${seconds(1)} s` });
}

function firstStart(checkout: string, home: string): Promise<Start> {
  rmSync(home, { recursive: true, force: true });
  execFileSync('git', ['-c', 'advice.detachedHead=false', 'clone', '--quiet', checkout, join(home, 'clone')]);
  return untilReady(`npm --prefix clone start -- ${FREE_PORTS}`, home);
}

async function laterStarts(folders: Pair<string>, directory: string): Promise<Pair<Start>[]> {
  const homes = [mkdtempSync(join(directory, 'h')), mkdtempSync(join(directory, 'h'))] as const;
  const start = (side: 0 | 1): Promise<Start> => {
    const dstack = [process.execPath, join(folders[side], 'bin/dstack.mjs')].map((word) => shellWord(word)).join(' ');
    return untilReady(`${dstack} dev ${FREE_PORTS}`, homes[side]);
  };
  const rounds: Pair<Start>[] = [];
  for (let round = 0; round <= LATER_ROUNDS; round++) rounds.push([await start(0), await start(1)]);
  return rounds.slice(1);
}

/** Runs a command on a terminal, with the machine's own Node and npm, and presses Ctrl-C when it says `ready`. */
async function untilReady(command: string, home: string): Promise<Start> {
  const inherited = Object.entries(process.env).filter(([name]) => !/^(npm_(?!config_)|DSTACK_)/.test(name));
  const machinePath = (process.env['PATH'] ?? '').split(delimiter).filter((entry) => !entry.includes('node_modules'));
  const own = { HOME: home, PATH: machinePath.join(delimiter), npm_config_cache: join(home, 'npm-cache') };
  const env = { ...Object.fromEntries(inherited), ...own };
  const started = performance.now();
  const terminal = spawn('script', ['-qefc', command, '/dev/null'], { cwd: home, env });
  let [output, last, silence] = ['', started, 0];
  const isReady = (): boolean => /^ready\r?$/m.test(output);
  terminal.stdout.on('data', (chunk: Buffer) => {
    if (isReady()) return;
    silence = Math.max(silence, performance.now() - last);
    last = performance.now();
    output += chunk.toString();
    if (isReady()) terminal.stdin.write('\u0003');
  });
  await once(terminal, 'close');
  if (!isReady()) throw new Error(`${command} never said ready:\n${output}`);
  return { seconds: (last - started) / 1000, silence: silence / 1000 };
}

/** Without the history, and without a Node that was added because the machine's own is too old. */
function megabytes(clone: string): number {
  const options = ['--summarize', '--block-size=1MB', '--exclude=.git', '--exclude=node-linux-*'];
  return Number.parseInt(execFileSync('du', [...options, clone], { encoding: 'utf8' }), 10);
}
