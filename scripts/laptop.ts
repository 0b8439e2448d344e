// `npm run laptop`: boots a test machine with Docker, Compose and this checkout, and keeps it until Ctrl-C.
// `npm run laptop -- [--root] <command>` runs a command in it.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { entering } from '../test/support/machine/enter.ts';
import { fail } from './machine/cache.ts';
import { cgroupOf, requireTools, runInSite } from './machine/site.ts';

process.chdir(dirname(import.meta.dirname));
const HOME = resolve('build/laptop');
const PID_FILE = resolve('build/laptop.pid');

/** The systemd of this checkout's laptop, if that runs. */
function firstProcess(): number | undefined {
  if (!existsSync(PID_FILE)) return undefined;
  const processes = join(cgroupOf(Number(readFileSync(PID_FILE, 'utf8'))), 'laptop/init.scope/cgroup.procs');
  const pids = existsSync(processes) ? (readFileSync(processes, 'utf8').match(/\d+/g) ?? []) : [];
  return pids.map(Number).find((pid) => /^NSpid:.*\t1$/m.test(readFileSync(`/proc/${pid}/status`, 'utf8')));
}

function enter(words: readonly string[]): number {
  const pid = firstProcess() ?? fail('no laptop runs: start `npm run laptop` in another terminal');
  const [account, command] = words[0] === '--root' ? (['root', words.slice(1)] as const) : (['user', words] as const);
  // Ctrl-C is for the command.
  process.on('SIGINT', () => {});
  const args = entering(pid, account, [
    `TERM=${process.env['TERM'] ?? 'dumb'}`,
    ...(command.length > 0 ? command : ['bash']),
  ]);
  return spawnSync('nsenter', ['--user', ...args], { stdio: 'inherit' }).status ?? 1;
}

async function start(): Promise<number> {
  if (firstProcess() !== undefined) fail('the laptop of this checkout runs already');
  mkdirSync(HOME, { recursive: true });
  writeFileSync(PID_FILE, String(process.pid));
  const program = `import { startLaptop } from './test/support/machine/laptop.ts';
    await startLaptop('laptop', process.argv[1]);
    console.log('ready: \`npm run laptop -- bash\` opens a shell, and ' + process.argv[1] + ' is its home');`;
  try {
    return await runInSite([process.execPath, '--input-type=module', '--eval', program, HOME]);
  } finally {
    rmSync(PID_FILE, { force: true });
  }
}

requireTools();
process.exit(process.argv.length > 2 ? enter(process.argv.slice(2)) : await start());
