import { execFile } from 'node:child_process';
import { DSTACK } from './bin/command.ts';

/** Pastes a command that a page shows into a shell in `cwd`. Returns its exit status, a space, and all that it printed. */
export function runShown(command: string, cwd: string, env: Readonly<Record<string, string>> = {}): Promise<string> {
  const script = `dstack() { "$NODE" "$DSTACK" "$@"; }\n${command}`;
  const programs = { NODE: process.execPath, DSTACK };
  return new Promise((resolve) =>
    execFile('bash', ['-c', script], { cwd, env: { ...process.env, ...programs, ...env } }, (error, stdout, stderr) =>
      resolve(`${error?.code ?? 0} ${stdout}${stderr}`),
    ),
  );
}
