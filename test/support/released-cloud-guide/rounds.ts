// What the signers do with a command that has `--safe`, by "A round" in the cloud guide of dstack-node 0.7.
import { expect } from 'vitest';
import { type Hex, keccak } from '../../../src/kms/policy/chain/abi.ts';
import type { Cloud } from '../machine/cloud/cloud.ts';
import type { Terminal } from '../machine/terminal.ts';

const SCHEDULED = keccak('CallScheduled(bytes32,uint256,address,uint256,bytes,bytes32,uint256)');
const CREATED = keccak('AppDeployedViaFactory(address,address)');

export class Rounds {
  readonly #cloud: Cloud;
  readonly #run: Terminal['run'];

  constructor(cloud: Cloud, run: Terminal['run']) {
    this.#cloud = cloud;
    this.#run = run;
  }

  /** Runs the command again before and after the delay, which may add neither an operation nor an application. */
  async take(command: string): Promise<void> {
    const before = await this.#counts();
    const isWaiting = await this.begin(command);
    if (isWaiting) {
      expect((await this.#ask(command)).now, `before the delay: ${command}`).toEqual([]);
      await this.#cloud.chain.passDelay();
      await this.begin(command);
    }
    const { output, now, later } = await this.#ask(command);
    expect([now, later, /^#\s+pending/m.test(output)], output).toEqual([[], [], false]);
    if (!command.startsWith('dstack chain check')) expect(output).toContain('Nothing is left to send');
    const after = await this.#counts();
    expect(after.operations - before.operations, command).toBeLessThanOrEqual(1);
    expect(after.applications - before.applications, command).toBe(command.includes('--new-app') ? 1 : 0);
  }

  /** Has the signers read and import what the command names for now. @returns true if a file is for later */
  async begin(command: string): Promise<boolean> {
    const { now, later } = await this.#ask(command);
    const config = /-c \S+/.exec(command)?.[0];
    for (const file of now) await this.#run(`dstack chain check ${config} --explain ${file} && safe-import ${file}`);
    await this.#cloud.chain.finalize();
    return later.length > 0;
  }

  /** Reads the output as a person does. `check` exits with 1 while something is missing. */
  async #ask(command: string): Promise<{ output: string; now: string[]; later: string[] }> {
    const output = await this.#run(command.startsWith('dstack chain check') ? `${command} || [ $? = 1 ]` : command);
    const files = [...output.matchAll(/^#\s+(\S+\.json)\s+(.+?)\s+\(sent by/gm)];
    const named = (isNow: boolean): string[] =>
      files.flatMap(([, file = '', when]) => ((when === 'now') === isNow ? [file] : []));
    return { output, now: named(true), later: named(false) };
  }

  async #counts(): Promise<{ operations: number; applications: number }> {
    const events = (topic: Hex) =>
      this.#cloud.chain.node.rpc<{ topics: Hex[] }[]>('eth_getLogs', { fromBlock: '0x0', topics: [topic] });
    const operations = new Set((await events(SCHEDULED)).map(({ topics }) => topics[1]));
    return { operations: operations.size, applications: (await events(CREATED)).length };
  }
}
