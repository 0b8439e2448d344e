import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { endChildren } from './child.ts';
import { withSteps } from './progress.ts';
import { exerciseSystem, runSystem, type SystemOptions } from './system.ts';
import { environmentFile, typed } from './shell.ts';
import { statusOfSignal, UserCommand } from './user-command.ts';
import { messageChain } from '../../lib/errors/base.ts';

export interface DevOptions extends SystemOptions {
  readonly once: boolean;
  readonly onboard: boolean;
  readonly dir?: string;
  readonly kmsPort?: number;
  readonly agentPort?: number;
}

/** The exit status where the system failed around a command, as `docker run` has it. */
const SYSTEM_FAILED = 125;

/** Runs the development system until a signal, its end or that of the command `argv`, then ends this process. */
export async function runDev(options: DevOptions, argv: readonly string[], usualDirectory: string): Promise<never> {
  if (process.platform === 'win32')
    throw new Error('`dstack dev` needs unix sockets, which Node does not offer on Windows: run it in WSL');
  const { once, dir } = options;
  const [program, ...args] = argv;
  const command = program === undefined ? undefined : new UserCommand([program, ...args]);
  // Standard output belongs to the command.
  const output = command === undefined ? process.stdout : process.stderr;
  // The reader of the output may leave; the system keeps running.
  output.on('error', () => undefined);
  let stoppedBy: NodeJS.Signals = 'SIGTERM';
  const stopped = new Promise<void>((stop) => {
    // npm passes on signals that the terminal has already sent, so each may come twice.
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
      process.on(signal, () => {
        stoppedBy = signal;
        if (!command?.takes(signal)) stop();
      });
  });
  const isBrief = once || command !== undefined;
  const temporary = isBrief && dir === undefined ? mkdtempSync(join(tmpdir(), 'dstack-')) : null;
  // Free ports, so that several brief runs do not collide.
  const ports = isBrief ? { kms: 0, agent: 0 } : { kms: 12001, agent: 8090 };
  const run = {
    ...options,
    directory: resolve(temporary ?? dir ?? usualDirectory),
    isTemporary: temporary !== null,
    startsAnew: options.onboard && dir === undefined,
    command,
    kmsPort: options.kmsPort ?? ports.kms,
    agentPort: options.agentPort ?? ports.agent,
  };
  let status = 0;
  try {
    const ended = await withSteps(output, (progress) =>
      once
        ? Promise.race([exerciseSystem({ ...run, ...progress }).then(() => 0), stopped])
        : runSystem({ ...run, ...progress }, stopped),
    );
    // Checks that were interrupted have not passed, nor has a command that never ran.
    if (isBrief) status = ended ?? statusOfSignal(stoppedBy);
  } catch (error) {
    output.write(`FAILED  ${failureText(error, run.directory)}\n`);
    status = command === undefined ? 1 : SYSTEM_FAILED;
  }
  await endChildren();
  try {
    if (temporary !== null) rmSync(temporary, { recursive: true, force: true });
  } catch (error) {
    // A container may have written there as another user.
    output.write(`${temporary} was not removed: ${messageChain(error)}\n`);
  }
  process.exit(status);
}

function failureText(error: unknown, directory: string): string {
  const { code, path } = error as NodeJS.ErrnoException;
  if (code === 'ENOSPC' || messageChain(error).includes('ENOSPC')) return `the disk of ${typed(directory)} is full`;
  const isOfFolder = path !== undefined && (path.startsWith(directory) || directory.startsWith(path));
  if (isOfFolder && (code === 'EROFS' || code === 'EACCES'))
    return `${typed(directory)} cannot be written: give --dir another folder (${messageChain(error)})`;
  return messageChain(error);
}

export function printEnvironment(directory: string): void {
  const file = environmentFile(resolve(directory));
  if (!existsSync(file))
    throw new Error(`there is no development system in ${typed(resolve(directory))}: start it with \`dstack dev\``);
  process.stdout.write(readFileSync(file));
}
