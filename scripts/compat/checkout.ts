import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { REPOSITORY } from './facts.ts';

const TIMEOUT_MS = 120_000;
const DIRECT_IMPORTS = new URL('direct-imports.mjs', import.meta.url).href;

/** Values and functions of another version, which the types of this one do not describe. */
// oxlint-disable-next-line typescript/no-explicit-any
export type Untyped = any;

/** A built checkout: the release when recording, this one when checking. */
export class Checkout {
  readonly root: string;
  readonly #sources: readonly (readonly [path: string, text: string])[];

  constructor(root: string) {
    this.root = root;
    this.#sources = this.glob('src/**/*.ts').map((path) => [path, this.read(path)]);
  }

  glob(pattern: string): string[] {
    return globSync(pattern, { cwd: this.root }).toSorted();
  }

  read(path: string): string {
    return readFileSync(join(this.root, path), 'utf8');
  }

  import(path: string): Promise<Untyped> {
    return import(pathToFileURL(join(this.root, path)).href);
  }

  /** An internal function or class, wherever this version keeps it. */
  async load(name: string): Promise<Untyped> {
    const declaration = new RegExp(`^export (async )?(function|class|const) ${name}\\b`, 'm');
    const [found, ...others] = this.#sources.filter(([, text]) => declaration.test(text));
    if (found === undefined || others.length > 0)
      throw new Error(`${name} must be exported by exactly one source file`);
    return (await this.import(join('dist', found[0].replace(/ts$/, 'js'))))[name];
  }

  async call(name: string, ...args: unknown[]): Promise<Untyped> {
    return (await this.load(name))(...args);
  }

  /** Standard output of `dstack <words>`, which must exit with `status`. */
  async dstack(
    words: string,
    status: number | readonly number[] = 0,
    variables: Readonly<Record<string, string>> = {},
  ): Promise<string> {
    const options = { timeout: TIMEOUT_MS, env: { ...process.env, ...variables } };
    const result = await promisify(execFile)(process.execPath, this.#argv(words), options).catch(
      (failure: Untyped) => failure,
    );
    const code = 'code' in result ? result.code : 0;
    if (![status].flat().includes(code))
      throw new Error(`dstack ${words}: exit status ${code}\n${result.stdout}${result.stderr}`);
    return result.stdout;
  }

  /** Runs `work` while `dstack <words>` runs, from the moment that it is ready. */
  async serving<T>(
    words: string,
    isReady: (output: string) => boolean | Promise<boolean>,
    work: () => Promise<T>,
  ): Promise<T> {
    const child = spawn(process.execPath, this.#argv(words));
    const closed = once(child, 'close');
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk));
    try {
      const deadline = performance.now() + TIMEOUT_MS;
      while (!(await isReady(output))) {
        if (child.exitCode !== null || performance.now() > deadline)
          throw new Error(`dstack ${words} did not start:\n${output}`);
        await delay(250);
      }
      return await work();
    } finally {
      child.kill();
      await closed;
    }
  }

  /** A shell script that is the `dstack` command of this checkout. */
  launcher(): string {
    const words = [process.execPath, ...this.#program()].map((word) => `'${word.replaceAll("'", "'\\''")}'`);
    return `#!/bin/sh\nexec ${words.join(' ')} "$@"\n`;
  }

  #argv(words: string): string[] {
    return [...this.#program(), ...words.split(' ')];
  }

  #program(): string[] {
    // A release is built without bundles.
    const loader = this.root === REPOSITORY ? [] : ['--import', DIRECT_IMPORTS];
    return [...loader, join(this.root, 'bin/dstack.mjs')];
  }
}

export interface Releases {
  readonly release: Checkout;
  readonly today: Checkout;
}

export async function curl(words: string): Promise<string> {
  const args = ['--silent', '--show-error', '--noproxy', '*', '--max-time', '60', ...words.split(' ')];
  return (await promisify(execFile)('curl', args)).stdout;
}

export const readJson = (path: string): Untyped => JSON.parse(readFileSync(path, 'utf8'));
