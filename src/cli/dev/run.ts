import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { developmentPlatform } from '../../dev/platforms.js';
import { exerciseSystem, runSystem } from '../../dev/run.js';
import { environmentFile, typed } from '../../dev/shell.js';
import { messageChain } from '../../errors/base.js';

export interface DevOptions {
  readonly once: boolean;
  readonly compose?: readonly string[];
  readonly chain: boolean;
  readonly platform: string;
  readonly gpus?: number;
  readonly imageDocument?: 3 | 4;
  readonly dir?: string;
  readonly kmsPort?: number;
  readonly agentPort?: number;
}

/** Runs the development system until a signal or its end, then ends this process. */
export async function runDev(options: DevOptions, usualDirectory: string): Promise<never> {
  const { once, dir } = options;
  const say = (line: string): void => void process.stdout.write(`${line}\n`);
  // The reader of the output may leave; the system keeps running.
  process.stdout.on('error', () => undefined);
  const stopped = new Promise<void>((stop) => {
    // npm passes on signals that the terminal has already sent, so each may come twice.
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => stop());
  });
  const temporary = once && dir === undefined ? mkdtempSync(join(tmpdir(), 'dstack-')) : null;
  // Free ports, so that several runs with --once do not collide.
  const ports = once ? { kms: 0, agent: 0 } : { kms: 12001, agent: 8090 };
  const run = {
    directory: resolve(temporary ?? dir ?? usualDirectory),
    platform: developmentPlatform(options.platform),
    gpus: options.gpus ?? 0,
    imageDocument: options.imageDocument,
    onChain: options.chain,
    composeFiles: options.compose ?? [],
    kmsPort: options.kmsPort ?? ports.kms,
    agentPort: options.agentPort ?? ports.agent,
    say,
  };
  let status = 0;
  try {
    await (once ? Promise.race([exerciseSystem(run), stopped]) : runSystem(run, stopped));
  } catch (error) {
    say(`FAILED  ${messageChain(error)}`);
    status = 1;
  }
  if (temporary !== null) rmSync(temporary, { recursive: true, force: true });
  process.exit(status);
}

export function printEnvironment(directory: string): void {
  const file = environmentFile(resolve(directory));
  if (!existsSync(file))
    throw new Error(`there is no development system in ${typed(resolve(directory))}: start it with \`dstack dev\``);
  process.stdout.write(readFileSync(file));
}
