import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { expect } from 'vitest';
import { CTRL_C, spawnOnTerminal } from './terminal.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));

/** A fenced block of a page; CONTRIBUTING.md explains the words behind the three backquotes. */
export interface Block {
  readonly language: string;
  /** `stays`, `machine`, `elsewhere`, `by suite <name>`, or the name of a file. */
  readonly mark: string;
  readonly text: string;
}

/** The blocks of a page, or those from one of its headings up to another. */
export function blocksOf(path: string, from?: string, to?: string): readonly Block[] {
  const whole = readFileSync(join(root, path), 'utf8');
  const [start, end] = [from, to].map((heading) => {
    if (heading !== undefined) expect(whole, path).toContain(`# ${heading}\n`);
    return heading === undefined ? undefined : whole.indexOf(`# ${heading}\n`);
  });
  const page = whole.slice(start, end);
  return [...page.matchAll(/^```(\S*) ?(.*)\n([^]*?)^```$/gm)].map(([, language = '', mark = '', text = '']) => ({
    language,
    mark,
    text,
  }));
}

/** True for the commands that `follow` runs. */
export const isFollowed = ({ language, mark }: Block): boolean =>
  language === 'console' && ['', 'stays'].includes(mark);

export interface Example {
  readonly command: string;
  readonly output: string;
}

/** The commands of a block, which begin with `$ ` and go on after a backslash, each with the output below it. */
export function examplesOf({ text }: Block): readonly Example[] {
  return [...text.matchAll(/^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)/gm)].map(([, command = '', output = '']) => ({
    command,
    output,
  }));
}

export interface Reader {
  /** The folder the page begins in. */
  readonly folder: string;
  /** The headings at which the reader begins and stops, on a page that has several procedures. */
  readonly from?: string;
  readonly to?: string;
  /** What the reader puts in place of names and values of the page; functions are called when a block needs them. */
  readonly own?: Readonly<Record<string, string | (() => string)>>;
  readonly env?: Readonly<Record<string, string>>;
  /** The reader ends a command that stays before starting the next. */
  readonly restarts?: boolean;
  /** Does the steps that the page's prose asks for before a command. */
  readonly before?: (command: string, shell: Shell) => Promise<void>;
}

/** Does what a page says, from its first block to its last. Returns a function that ends the commands that stay. */
export async function follow(
  path: string,
  { folder, from, to, own = {}, env = {}, restarts, before }: Reader,
): Promise<() => Promise<void>> {
  const blocks = blocksOf(path, from, to);
  expect(blocks.some(isFollowed), `${path} has commands to run`).toBe(true);
  const replaced = (text: string): string =>
    Object.entries(own).reduce(
      (result, [name, value]) =>
        result.includes(name) ? result.replaceAll(name, typeof value === 'string' ? value : value()) : result,
      text,
    );
  const bin = mkdtempSync(join(tmpdir(), 'bin-'));
  symlinkSync(join(root, 'bin/dstack.mjs'), join(bin, 'dstack'));
  const options = { cwd: folder, env: { ...process.env, ...env, PATH: `${bin}${delimiter}${process.env['PATH']}` } };
  const shell = new Shell(spawn('bash', ['--norc'], options));
  const staying: Staying[] = [];
  const stop = async (): Promise<void> => {
    await shell.end();
    await Promise.all(staying.map((command) => command.end()));
    rmSync(bin, { recursive: true });
  };
  try {
    for (const block of blocks) {
      if (block.language !== 'console') {
        if (block.mark !== '') writeAt(join(folder, replaced(block.mark)), replaced(block.text));
        continue;
      }
      if (!isFollowed(block)) continue;
      for (const { command, output } of examplesOf(block).map((example) => ({
        command: replaced(example.command),
        output: replaced(example.output),
      }))) {
        await before?.(command, shell);
        if (block.mark === 'stays') {
          if (restarts) await staying.pop()?.end();
          const started = new Staying(command, options);
          staying.push(started);
          await started.says(output);
          continue;
        }
        const ended = await shell.run(command);
        if (output === '') expect(ended.status, `${command}\n${ended.output}`).toBe(0);
        else expect(ended.output, command).toMatch(patternOf(output));
      }
    }
    return stop;
  } catch (error) {
    await stop();
    throw error;
  }
}

function writeAt(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

/**
 * `…` in the output of a page stands for the rest of a hash or of a line; on a line of its own, for any lines. Dates
 * may be others.
 */
export function patternOf(output: string): RegExp {
  const lines = output
    .trimEnd()
    .split('\n')
    .map((line) =>
      line === '…'
        ? '[^]*?'
        : line
            .replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`)
            .replaceAll(/\b[0-9a-f]{8}…/g, '[0-9a-f]{8,}…?')
            .replaceAll(/\d{4}-\d\d-\d\d(T[\d:]+Z)?/g, String.raw`\d{4}-\d\d-\d\d(T[\d:]+Z)?`)
            .replaceAll(/(?<!\})…/g, '.*'),
    );
  return new RegExp(`^${lines.join(String.raw`[ \t]*\n`)}\\s*$`);
}

interface Place {
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
}

/** One terminal: what a command changes in its folder and variables holds for the next. */
export class Shell {
  readonly #process;
  #output = '';
  #errors = '';

  constructor(bash: ChildProcessWithoutNullStreams) {
    this.#process = bash;
    this.#process.stdout.on('data', (chunk: Buffer) => (this.#output += chunk.toString()));
    this.#process.stderr.on('data', (chunk: Buffer) => (this.#errors += chunk.toString()));
  }

  /** `output` is that of standard error where a command prints nothing else. */
  async run(command: string): Promise<{ readonly status: number; readonly output: string }> {
    this.#output = '';
    this.#errors = '';
    this.#process.stdin.write(`{ ${command}\n} < /dev/null; printf '\\nended %s\\n' $?\n`);
    for (;;) {
      const [, output = '', status] = /^([^]*)\nended (\d+)\n$/.exec(this.#output) ?? [];
      if (status !== undefined) return { status: Number(status), output: output || this.#errors };
      await delay(20);
      if (this.#process.exitCode !== null) throw new Error(`${command} ended the shell: ${this.#errors}`);
    }
  }

  async end(): Promise<void> {
    this.#process.stdin.end();
    if (this.#process.exitCode === null) await once(this.#process, 'exit');
  }
}

/** A command that runs in a terminal of its own until the reader ends it. */
class Staying {
  readonly #process;
  readonly #command: string;
  #output = '';

  constructor(command: string, place: Place) {
    this.#command = command;
    // A service writes JSON to a pipe, which is not what the reader sees.
    this.#process = /\bdstack (kms|agent|verifier|relay|policy serve)\b/.test(command)
      ? spawnOnTerminal(command, place)
      : spawn('bash', ['--norc', '-c', `exec ${command} 2>&1`], {
          ...place,
          stdio: ['ignore', 'pipe', 'inherit'],
          detached: true,
        });
    this.#process.stdout.on('data', (chunk: Buffer) => (this.#output += chunk.toString().replaceAll('\r', '')));
  }

  async says(output: string): Promise<void> {
    const pattern = patternOf(output);
    const deadline = Date.now() + 100_000;
    while (!pattern.test(this.#output)) {
      if (Date.now() > deadline) throw new Error(`${this.#command} said something else: ${this.#output}`);
      await delay(20);
      if (this.#process.exitCode !== null) throw new Error(`${this.#command} has ended: ${this.#output}`);
    }
  }

  /** Ctrl-C reaches every process of the terminal. */
  async end(): Promise<void> {
    const { pid, exitCode } = this.#process;
    if (exitCode !== null || pid === undefined) return;
    const ended = once(this.#process, 'exit');
    if (this.#process.stdin === null) process.kill(-pid, 'SIGINT');
    else this.#process.stdin.write(CTRL_C);
    await ended;
  }
}
