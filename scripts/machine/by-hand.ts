// A site that stays until Ctrl-C, and whose laptop takes commands from other terminals.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { entering } from '../../test/support/machine/enter.ts';
import { fail } from './cache.ts';
import { cgroupOf, runInSite } from './site.ts';

/** The systemd of the laptop with that home, if it runs. */
function firstProcess(home: string): number | undefined {
  if (!existsSync(`${home}.pid`)) return undefined;
  const processes = join(cgroupOf(Number(readFileSync(`${home}.pid`, 'utf8'))), 'laptop/init.scope/cgroup.procs');
  const pids = existsSync(processes) ? (readFileSync(processes, 'utf8').match(/\d+/g) ?? []) : [];
  return pids.map(Number).find((pid) => /^NSpid:.*\t1$/m.test(readFileSync(`/proc/${pid}/status`, 'utf8')));
}

/**
 * @param words `[--root] [<command>]`
 * @param starter the command that starts this laptop
 * @returns the command's status
 */
export function enterLaptop(home: string, words: readonly string[], starter: string): number {
  const pid = firstProcess(home) ?? fail(`no laptop runs: start \`${starter}\` in another terminal`);
  const [account, command] = words[0] === '--root' ? (['root', words.slice(1)] as const) : (['user', words] as const);
  // Ctrl-C is for the command.
  process.on('SIGINT', () => {});
  const environment = `/proc/${pid}/root/etc/environment`;
  const args = entering(pid, account, [
    `TERM=${process.env['TERM'] ?? 'dumb'}`,
    ...(existsSync(environment) ? (readFileSync(environment, 'utf8').match(/^\w+=.*/gm) ?? []) : []),
    ...(command.length > 0 ? command : ['bash']),
  ]);
  return spawnSync('nsenter', ['--user', ...args], { stdio: 'inherit' }).status ?? 1;
}

/** @param program arguments of Node that boot the laptop; they get its home as one more */
export async function keepLaptop(home: string, program: readonly string[]): Promise<number> {
  if (firstProcess(home) !== undefined) fail(`the laptop of ${home} runs already`);
  mkdirSync(home, { recursive: true });
  writeFileSync(`${home}.pid`, String(process.pid));
  try {
    return await runInSite([process.execPath, ...program, home]);
  } finally {
    rmSync(`${home}.pid`, { force: true });
  }
}
