// What the operator has asked for, held against the invariants of docs/design/fleet.md. The oracle is disks and released keys.
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { readMachines } from '../../../../src/cli/fleet/folder/machines.ts';
import type { Operator } from '../operator.ts';
import { KEY, type Workloads } from '../workloads.ts';

/** A fleet of the replicas a and b with the application web, and the people who govern its policy. */
export interface World {
  readonly operator: Operator;
  readonly workloads: Workloads;
  /** The numbers of the changes that wait for the signers. */
  offered(): number[];
  importFile(change: number): Promise<void>;
  cancel(change: number): Promise<void>;
  passDelay(): Promise<void>;
  /** False if a change could run sooner than the fleet file says. */
  hasDelay(): Promise<boolean>;
  /** The measurements that the policy has for KMSs. */
  kmss(): Promise<readonly string[]>;
  /** The command that ends the steps after a leak, unless `apply` does. */
  readonly lastStepOfLeak: string | null;
}

/** `leaving` may get keys until its revocation has run. A version is `open` once the signers have overruled that. */
type Wish = 'allowed' | 'leaving' | 'barred' | 'open';

export class Model {
  readonly wishes = new Map<string, Wish>();
  readonly running = new Set(['a', 'b']);
  readonly trace: string[] = [];
  /** Every key that a KMS has released, and those of them that a thief has. */
  readonly keys = new Set<string>();
  stolen = new Set<string>();
  /** The machines that have had a leaked root, each with the number of roots that it had then. */
  readonly leakedMachines = new Map<string, number>();
  /** The newest root epoch that a command has reported as served. */
  epoch = 0;
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  get story(): string {
    return this.trace.join('\n');
  }

  rootsOn(name: string): number {
    return globSync(join(this.#world.operator.practice.directory, 'disks', name, '**/root-k256.key')).length;
  }

  /** Returns the key, or null for a refusal. */
  async keyOf(version: string, replica: string): Promise<string | null> {
    const answer = await this.#world.workloads.key(version, replica);
    if (!KEY.test(answer)) return null;
    expect(this.stolen, `a leaked key is released\n${this.story}`).not.toContain(answer);
    this.keys.add(answer);
    return answer;
  }

  async expectInvariants(): Promise<void> {
    const [world, { practice }] = [this.#world, this.#world.operator];
    const copies = [...this.running].filter((name) => this.rootsOn(name) > this.epoch);
    expect(copies.length, `1: copies of the root\n${this.story}`).toBeGreaterThanOrEqual(2);
    const computed = [...readMachines(practice), ...readMachines(practice, 'retired')].map((one) => one.measurement);
    const listed = await world.kmss();
    expect(listed.length).toBeGreaterThanOrEqual(2);
    for (const measurement of listed) expect(computed, `2: an unknown KMS\n${this.story}`).toContain(measurement);
    for (const [name, roots] of this.leakedMachines)
      expect(this.rootsOn(name), `3: ${name} has a later root\n${this.story}`).toBe(roots);
    const asked = readMachines(practice).flatMap(({ name }) => (copies.includes(name) ? [name] : []));
    for (const [version, wish] of this.wishes) {
      const getsKey = async () => (await Promise.all(asked.map((name) => this.keyOf(version, name)))).some(Boolean);
      if (wish === 'barred') await expect.poll(getsKey, { message: `4: ${version}\n${this.story}` }).toBe(false);
      else if (await getsKey()) expect(await world.hasDelay(), `5: ${version}\n${this.story}`).toBe(true);
    }
    expect(this.keys.size, `one key for each root\n${this.story}`).toBeLessThanOrEqual(this.epoch + 2);
  }
}
