import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join, resolve } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { blocksOf, examplesOf, Shell } from '../../support/page.ts';

export const PAGE = 'docs/guides/tokens.md';
export const ROOT = join(import.meta.dirname, '../../..');

const { VAULT, PATH = '' } = process.env;
/** The search path, with the folder of `$VAULT`. */
export const TOOLS = VAULT ? dirname(resolve(VAULT)) + delimiter + PATH : PATH;

/** The one command of the guide that has these words. */
export function commandWith(words: string): string {
  const found = blocksOf(PAGE)
    .flatMap(examplesOf)
    .filter(({ command }) => command.includes(words));
  expect(found, words).toHaveLength(1);
  return found[0]?.command ?? '';
}

export const fileOf = (name: string): string =>
  blocksOf(PAGE).find(({ mark }) => mark === name)?.text ?? expect.fail(`${PAGE} has no ${name}`);

export function scratchFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'tokens-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** A reader's shell in an empty folder. It inherits no variable, so no tool finds the credentials of whoever runs the test. */
export class Terminal {
  readonly folder = scratchFolder();
  readonly env: NodeJS.ProcessEnv;
  readonly #shell: Shell;

  constructor(variables: Readonly<Record<string, string>>) {
    const bin = join(this.folder, 'bin');
    mkdirSync(bin);
    symlinkSync(join(ROOT, 'bin/dstack.mjs'), join(bin, 'dstack'));
    this.env = { PATH: bin + delimiter + TOOLS, HOME: this.folder, ...variables };
    this.#shell = new Shell(spawn('bash', ['--norc', '-o', 'pipefail'], { cwd: this.folder, env: this.env }));
    onTestFinished(() => this.#shell.end());
  }

  /** @returns the output of a command that must succeed */
  async run(command: string): Promise<string> {
    const { status, output } = await this.#shell.run(command);
    expect(status, `${command}\n${output}`).toBe(0);
    return output;
  }
}
