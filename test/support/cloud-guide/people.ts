// The people for whom a fleet command waits: the operator, the signers and the holders. They read what it prints.
import { expect } from 'vitest';
import type { Cloud } from '../machine/cloud/cloud.ts';
import type { Terminal } from '../machine/terminal.ts';
import { VENDOR_OPTIONS } from '../machine/vendors.ts';

const MAX_RUNS = 25;
const found = (text: string, pattern: RegExp): string[][] => [...text.matchAll(pattern)].map((match) => match.slice(1));

export class People {
  /** How often they have waited for the timelock. */
  delays = 0;
  /** Runs after each fleet command. */
  check = async (): Promise<void> => {};
  /** The seconds after which the next command is killed; 0 lets it run. */
  patience = (): number => 0;
  readonly #cloud: Cloud;
  readonly #run: Terminal['run'];

  constructor(cloud: Cloud, run: Terminal['run']) {
    this.#cloud = cloud;
    this.#run = run;
  }

  async once(command: string): Promise<{ status: number; text: string }> {
    const lines = (await this.#run(`${command} 2>&1; echo $?`)).split('\n');
    return { status: Number(lines.pop()), text: lines.join('\n') };
  }

  /**
   * Repeats a command and does what it waits for, until it succeeds or its output matches `until`.
   * @param repeated the command of the later runs
   * @returns the output of all runs
   */
  async finish(command: string, until?: RegExp, repeated = command): Promise<string> {
    let all = '';
    for (let runs = 0; runs < MAX_RUNS; runs++) {
      const [words, seconds] = [runs === 0 ? command : repeated, this.patience()];
      if (seconds > 0) all += `${(await this.once(`timeout -s KILL ${seconds} ${words}`)).text}\n`;
      const { status, text } = await this.once(words);
      all += `${text}\n`;
      await this.check();
      if (until === undefined ? status === 0 : until.test(text)) return all;
      expect(status, `${command}\n${all}`).toBe(4);
      expect(await this.#act(text), `nobody can act on this:\n${text}`).toBe(true);
    }
    throw new Error(`${command} does not end:\n${all}`);
  }

  /** The timelock's delay passes only when nobody has anything else to do. */
  async #act(text: string): Promise<boolean> {
    const { google, chain } = this.#cloud;
    const names = found(text, /(?:point|and) ([\w-]+)\.example\.com at ([\d.]+\d)/g);
    for (const [label = '', address = ''] of names) google.names.set(label, address);
    expect(text, 'only the Safe can send a change').not.toContain('cast send');
    const checks = found(text, /`(dstack chain check --explain (\S+).*)`/g);
    for (const [check, file] of checks) await this.#run(`${check} && safe-import ${file}`);
    const deletions = found(text, /^ +(gcloud .* (?:delete|rm) .*)$/gm);
    for (const [deletion = ''] of deletions) await this.#run(deletion);
    const restores = found(text, /their copy of (\S+):\n +(dstack kms restore .*)/g);
    for (const [folder, restore = ''] of restores) {
      const as = (holder: string) =>
        `(cd ${folder} && ${restore.replace('<their key>', `~/${holder}.key`)} ${VENDOR_OPTIONS})`;
      expect((await this.once(as('security'))).text).toContain('Sent the share of security');
      await this.#run(as('escrow'));
    }
    const mayPass = /Waiting for the chain|wait a minute|not in force yet/.test(text);
    if (mayPass || checks.length > 0) await chain.finalize();
    if (mayPass || [names, checks, deletions, restores].some(({ length }) => length > 0)) return true;
    if (!text.includes('Waiting for the timelock')) return false;
    this.delays++;
    await chain.passDelay();
    return true;
  }
}
