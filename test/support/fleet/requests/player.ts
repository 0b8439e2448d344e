// Plays the sequence of a seed: requests, killed commands and cancelled changes, with one rotation and one leak.
import { expect } from 'vitest';
import { versionName } from '../../../../src/cli/fleet/apps/version-name.ts';
import { readApps, readManifestOf } from '../../../../src/cli/fleet/folder/apps.ts';
import { readChanges } from '../../../../src/cli/fleet/folder/changes.ts';
import { readMachines } from '../../../../src/cli/fleet/folder/machines.ts';
import { drawFrom } from '../draws.ts';
import { Model, type World } from './model.ts';

const STEPS = 8;

export class Player {
  readonly #world: World;
  readonly #model: Model;
  readonly #pick: ReturnType<typeof drawFrom>;
  /** By the version's name. */
  readonly #images = new Map<string, number>();
  #replicas = ['a', 'b'];
  #lastReplica = 0;
  #image = 0;

  constructor(world: World, seed: number) {
    this.#world = world;
    this.#model = new Model(world);
    this.#pick = drawFrom(seed);
  }

  async play(): Promise<void> {
    const [world, model, pick] = [this.#world, this.#model, this.#pick];
    const jobs = [() => this.#rotate(), () => this.#leak()];
    const revoke = () => this.#revoke(pick('web', ...model.wishes.keys()));
    await this.#allow(++this.#image);
    for (const job of pick(jobs, jobs.toReversed())) {
      for (let step = 0; step < STEPS / 2; step++) {
        await pick<() => unknown>(
          () => this.#allow(pick(this.#image, ++this.#image)),
          () => this.#allow(++this.#image).then(() => this.#sign()),
          revoke,
          () => revoke().then(() => this.#sign()),
          () => this.#sign().then(() => this.#cancel()),
          () => world.passDelay().then(() => this.#request('apply').then(() => this.#sign())),
          () => this.#lastReplica === 0 && this.#replace(1),
        )();
        await model.expectInvariants();
      }
      await this.#settle();
      await job();
      await this.#settle();
    }
    const { operator } = world;
    const count = readChanges(operator.practice).length;
    expect(await operator.run('apply')).not.toMatch(/^(Chang|Writing|Joining|Backing|Retiring)/m);
    expect([readChanges(operator.practice).length, world.offered()]).toEqual([count, []]);
    await operator.run('status');
  }

  /** The operator repeats a command that was killed at one of its first lines. */
  async #request(command: string): Promise<{ status: number | null; text: string }> {
    const [{ operator }, { trace }] = [this.#world, this.#model];
    let lines = this.#pick(1, 2, 3, 0, 0, 0);
    if (lines > 0) trace.push(`$ ${command}, killed`, (await operator.start(command, () => --lines === 0)).text);
    const result = await operator.start(command);
    trace.push(`$ ${command} -> ${result.status}`, result.text);
    // A request that the signers have cancelled must name that change, and one for a revoked version that version.
    const again = command === 'apply' ? undefined : /--again (\d+|web@\w+)/.exec(result.text)?.[0];
    return again === undefined || command.endsWith(again) ? result : this.#request(`${command} ${again}`);
  }

  /** The Safe refuses a file that was sent before, or whose operation is cancelled. */
  async #sign(): Promise<void> {
    for (const change of this.#world.offered())
      this.#model.trace.push(`sign ${change}: ${await this.#world.importFile(change).then(() => 'sent', String)}`);
  }

  async #allow(image: number, command = 'allow web'): Promise<void> {
    const { workloads, operator } = this.#world;
    workloads.release('web', (image % 9) + 1);
    const { status, text } = await this.#request(command);
    if (status === 1) return void expect(text).toContain('is being revoked');
    expect([0, 4], text).toContain(status);
    const present = readApps(operator.practice)
      .get('web')
      ?.versions.findLast((one) =>
        String(readManifestOf(operator.practice, 'web', one)).includes(String((image % 9) + 1).repeat(64)),
      );
    if (present === undefined) throw new Error(`no version has that image:\n${text}`);
    this.#model.wishes.set(versionName('web', present), 'allowed');
    this.#images.set(versionName('web', present), image);
  }

  async #revoke(target: string): Promise<void> {
    const { wishes } = this.#model;
    const { status, text } = await this.#request(`revoke ${target}`);
    if (status === 1) return void expect(text).toContain('is not allowed');
    expect([0, 4], text).toContain(status);
    for (const [version, wish] of wishes)
      if (wish !== 'barred' && [version, 'web'].includes(target))
        wishes.set(version, status === 0 ? 'barred' : 'leaving');
  }

  /** Cancels a change of versions that waits in the timelock. */
  async #cancel(): Promise<void> {
    const { wishes, trace } = this.#model;
    await this.#request('apply');
    const record = readChanges(this.#world.operator.practice).findLast(
      ({ fate, code }) => fate === 'scheduled' && code.endsWith('VERSIONS'),
    );
    if (record === undefined) return;
    await this.#world.cancel(record.number);
    trace.push(`cancel ${record.number}`);
    for (const edit of record.edits)
      for (const [version, wish] of wishes) {
        if ('composeHash' in edit && version !== versionName('web', edit)) continue;
        if (edit.kind !== 'allow-version' && wish === 'leaving') wishes.set(version, 'open');
        if (edit.kind === 'allow-version' && wish === 'allowed') wishes.set(version, 'barred');
      }
  }

  #replace(count: number): void {
    const { practice } = this.#world.operator;
    const added = Array.from({ length: count }, () => `r${++this.#lastReplica}`);
    practice.addReplicas(...added);
    practice.removeReplicas(...this.#replicas.splice(0, count));
    this.#replicas.push(...added);
  }

  /** Gives a command once, and then only repeats `apply` and does what that waits for. */
  async #pursue(command: string, until?: RegExp): Promise<void> {
    const [world, model, { practice }] = [this.#world, this.#model, this.#world.operator];
    for (let round = 0; ; round++) {
      const { status, text } = await this.#request(round === 0 ? command : 'apply');
      await model.expectInvariants();
      if (status === 0 || until?.test(text)) return;
      expect(round, model.story).toBeLessThan(20);
      for (const { name } of readMachines(practice).filter((one) => !model.running.has(one.name))) {
        await practice.deploy(name);
        model.running.add(name);
      }
      if (world.offered().length === 0) await world.passDelay();
      await this.#sign();
    }
  }

  /** Every request then has its effect. */
  async #settle(): Promise<void> {
    const model = this.#model;
    await this.#pursue('apply');
    // Only `allow` finishes a request that has no change of its own.
    for (const version of readApps(this.#world.operator.practice).get('web')?.versions ?? []) {
      const name = versionName('web', version);
      if (model.wishes.get(name) !== 'allowed' || (version.wasAllowed && !version.isRevoked)) continue;
      await this.#allow(Number(this.#images.get(name)), 'allow web --fresh-disk');
      await this.#pursue('apply');
    }
    for (const name of model.running.difference(new Set(this.#replicas))) {
      await this.#world.operator.practice.stop(name);
      model.running.delete(name);
    }
    for (const [version, wish] of model.wishes) {
      if (wish === 'leaving') model.wishes.set(version, 'barred');
      for (const name of wish === 'allowed' ? this.#replicas : [])
        await expect.poll(() => model.keyOf(version, name), { message: `${version}\n${model.story}` }).not.toBeNull();
    }
    await model.expectInvariants();
  }

  async #rotate(): Promise<void> {
    await this.#pursue('rotate', /rotate --activate/);
    await this.#allow(++this.#image, 'allow web --fresh-disk');
    await this.#pursue('rotate --activate --fresh-disk');
    this.#model.epoch++;
  }

  async #leak(): Promise<void> {
    const [{ operator, lastStepOfLeak }, model] = [this.#world, this.#model];
    const [stolen, earlier] = [new Set(model.keys), [...model.wishes.keys()]];
    for (const name of this.#replicas) model.leakedMachines.set(name, model.rootsOn(name));
    this.#replace(2);
    await this.#pursue('rotate --leaked', /rotate --leaked --activate/);
    for (const name of this.#replicas)
      expect(operator.practice.log(name), '3: a new token under the leaked root').not.toContain('ListRootEpochs');
    await this.#allow(++this.#image);
    await this.#pursue('rotate --leaked --activate', /rotate --leaked --revoke/);
    if (lastStepOfLeak !== null) await this.#pursue(lastStepOfLeak);
    for (const version of earlier) model.wishes.set(version, 'barred');
    model.stolen = stolen;
    model.epoch++;
  }
}
