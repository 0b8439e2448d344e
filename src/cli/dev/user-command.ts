import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync } from 'node:fs';
import { constants } from 'node:os';
import { delimiter, join } from 'node:path';
import type { System } from './bring-up.ts';
import { stopChild } from './child.ts';
import { replaceFile } from '../shared/development/folder.ts';
import { dstackInvocation, systemVariables } from './shell.ts';

/** Milliseconds that a command has to end after its system has failed. */
const STOP_MS = 10_000;

export const statusOfSignal = (signal: NodeJS.Signals): number => 128 + constants.signals[signal];

/** The command of `dstack dev -- command`. It has this process's terminal, folder and variables, and those of the system. */
export class UserCommand {
  readonly #argv: readonly [string, ...string[]];
  #child: ReturnType<typeof spawn> | null = null;

  constructor(argv: readonly [string, ...string[]]) {
    this.#argv = argv;
  }

  /** Resolves with its exit status, as a shell gives it. */
  async run(system: System, say: (line: string) => void): Promise<number> {
    const [program, ...args] = this.#argv;
    const { variables, programFolders } = systemVariables(system);
    const path = [commandFolder(system.directory), ...programFolders, process.env['PATH']].join(delimiter);
    this.#child = spawn(program, args, { stdio: 'inherit', env: { ...process.env, ...variables, PATH: path } });
    try {
      const [status, signal] = (await once(this.#child, 'exit')) as [number | null, NodeJS.Signals];
      return status ?? statusOfSignal(signal);
    } catch (error) {
      const isMissing = (error as NodeJS.ErrnoException).code === 'ENOENT';
      say(`FAILED  ${program} ${isMissing ? 'was not found' : 'cannot be executed'}`);
      return isMissing ? 127 : 126;
    }
  }

  /** False if the command is not running. Otherwise the signal is its own, and the system stays until it has ended. */
  takes(signal: NodeJS.Signals): boolean {
    if (!this.#isRunning()) return false;
    // A terminal sends Ctrl-C to the command as well, and test runners take a second one for "stop without cleaning up".
    if (signal !== 'SIGINT' || !hasTerminal()) this.#child?.kill(signal);
    return true;
  }

  async stop(): Promise<void> {
    if (this.#child !== null && this.#isRunning()) await stopChild(this.#child, STOP_MS);
  }

  #isRunning(): boolean {
    return this.#child?.pid !== undefined && this.#child.exitCode === null && this.#child.signalCode === null;
  }
}

/** True if this process has a controlling terminal. */
function hasTerminal(): boolean {
  try {
    closeSync(openSync('/dev/tty', 'r'));
    return true;
  } catch {
    return false;
  }
}

/** A folder with this very `dstack`, which need not be installed. */
function commandFolder(directory: string): string {
  const folder = join(directory, 'bin');
  mkdirSync(folder, { recursive: true });
  replaceFile(join(folder, 'dstack'), `#!/bin/sh\nexec ${dstackInvocation()}\n`, 0o755);
  return folder;
}
