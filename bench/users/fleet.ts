// The part `fleet`: the commands of a practice fleet that names many applications.
import { appendFileSync, closeSync, mkdirSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { PracticeFleet } from '../../src/cli/dev/practice-fleet.ts';
import { createWorkspace } from '../../src/cli/dev/workspace.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import type { Schedule } from '../rpc/rounds.ts';
import { type Bench, scaled } from './bench.ts';
import type { Cost } from './command.ts';
import { commandRounds, costOfDstack, GROWTH, printGrowth, scheduleOfCommands } from './command-rounds.ts';

/** For a command whose repetition finds its work done. */
const ONCE: Schedule = { warmUp: 0, rounds: 1 };
/** The exit status after the preparation of a root. */
const YOUR_TURN = 4;

/** Two replicas, their policy service with a file, and the folder of their operator. */
class Site {
  readonly names: readonly string[];
  readonly #inputs: Bench;
  readonly #directory: string;
  #fleet: PracticeFleet | null = null;

  constructor(inputs: Bench, applications: number) {
    this.names = Array.from({ length: applications }, (_, at) => `${inputs.draws.name().slice(0, 24)}-${at}`);
    this.#inputs = inputs;
    this.#directory = join(inputs.directory, `fleet-${applications}`);
  }

  /** Afterwards fleet.toml names the applications, and none has a version yet. */
  async start(): Promise<void> {
    const directory = this.#directory;
    const workspace = createWorkspace(
      directory,
      { kms: await sparePort(), agent: await sparePort() },
      Date.now() / 1000,
    );
    const fleet = (this.#fleet = new PracticeFleet(workspace, () => undefined));
    writeFileSync(workspace.paths.policy, '{}\n');
    await fleet.writeFile(2, 0);
    const log = openSync(join(directory, 'policy.log'), 'w');
    await fleet.startPolicyService(log).finally(() => closeSync(log));
    await fleet.forwardIssuer();
    await fleet.setUp();
    for (const name of this.names) {
      mkdirSync(join(directory, 'sources', name), { recursive: true });
      const settings = `production.os_images = ["${hex(workspace.image)}"]\n`;
      writeFileSync(join(directory, 'sources', name, 'dstack-app.toml'), settings);
      this.#release(name);
      const table = `\n[app.${name}]\ncompose = "sources/${name}/docker-compose.yaml"\n`;
      appendFileSync(join(directory, 'fleet.toml'), table);
    }
  }

  /** Runs `dstack fleet`, and demands that exit status. */
  run(args: readonly string[], status = 0): Promise<Cost> {
    return costOfDstack(this.#inputs.installed, ['fleet', ...args], this.#directory, status);
  }

  allowNewVersion(): Promise<Cost> {
    const name = String(this.names[this.#inputs.draws.between(0, this.names.length - 1)]);
    this.#release(name);
    return this.run(['allow', name]);
  }

  async stop(): Promise<void> {
    await this.#fleet?.stop();
  }

  #release(name: string): void {
    const image = `example.com/${name}@sha256:${hex(this.#inputs.draws.bytes(32))}`;
    writeFileSync(
      join(this.#directory, 'sources', name, 'docker-compose.yaml'),
      `services:\n  main:\n    image: ${image}\n`,
    );
  }
}

export async function bench(inputs: Bench): Promise<void> {
  const few = scaled(inputs, 50);
  const [small, large] = [new Site(inputs, few), new Site(inputs, GROWTH * few)];
  process.stdout.write(`Small is ${few} applications, and large is ${GROWTH * few}.\n`);
  const measure = async (name: string, command: (site: Site) => Promise<Cost>, schedule: Schedule): Promise<void> => {
    const { cpu } = await commandRounds({ small: () => command(small), large: () => command(large) }, schedule);
    printGrowth(`fleet ${name}`, cpu);
  };
  const rounds = scheduleOfCommands(inputs);
  try {
    for (const site of [small, large]) await site.start();
    await measure('allow of all', (site) => site.run(['allow', ...site.names]), ONCE);
    await measure('status', (site) => site.run(['status']), rounds);
    await measure('apply with nothing to do', (site) => site.run(['apply']), rounds);
    await measure('allow of one', (site) => site.allowNewVersion(), rounds);
    await measure('rotate', (site) => site.run(['rotate'], YOUR_TURN), ONCE);
    await measure('revoke of all', (site) => site.run(['revoke', ...site.names]), ONCE);
  } finally {
    await Promise.all([small.stop(), large.stop()]);
  }
}
