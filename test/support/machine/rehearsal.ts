// Several applications under `dstack dev --up` on a laptop, as docs/guides/agent-container.md rehearses them.
import { once } from 'node:events';
import { expect } from 'vitest';
import { eventually } from '../cluster/programs.ts';
import type { Machine } from './machine.ts';

/** In seconds. An agent renews after half of it. */
const SVID_LIFETIME = 20;

/** Each application is a folder of the user's home with a `docker-compose.yaml`, and is named by that folder. */
export class Rehearsal {
  readonly #laptop: Machine;
  readonly #folder: string;
  readonly #applications: readonly string[];
  #ended: Promise<unknown> | undefined;
  #output = '';

  /** @param name of the development folder */
  constructor(laptop: Machine, name: string, applications: readonly string[]) {
    this.#laptop = laptop;
    this.#folder = `~/${name}`;
    this.#applications = applications;
  }

  /** Starts the system once without containers, which gives each application its id, and shortens its certificates. */
  async prepare(): Promise<void> {
    await this.#laptop.run(`${this.#command()} -- true
      sed -i '/^\\[core.identity\\]/a svid_lifetime = ${SVID_LIFETIME}' ${this.#folder}/kms.toml`);
  }

  async up(): Promise<void> {
    const dev = this.#laptop.spawn(`echo $$ > ${this.#folder}.pid; exec ${this.#command()} --up 2>&1`);
    this.#ended = once(dev, 'exit');
    dev.stdout.on('data', (chunk: Buffer) => (this.#output += chunk.toString()));
    const ready = eventually(
      () => expect(dev.exitCode !== null || this.#output.includes('\nready\n')).toBe(true),
      400_000,
    );
    await ready.catch(() => undefined);
    expect(this.#output).toContain('\nready\n');
    expect(this.#output).not.toContain('did not start its containers');
  }

  async stop(): Promise<void> {
    if (this.#ended === undefined) return;
    await Promise.all([this.#ended, this.#laptop.attempt(`kill -INT "$(cat ${this.#folder}.pid)"`)]);
  }

  /** Runs a line in a shell of this system. */
  run(line: string): Promise<string> {
    return this.#laptop.run(`. ${this.#folder}/env; ${line}`);
  }

  async factsOf(application: string): Promise<{ appId: string; composeHash: string; composeProject: string }> {
    const { applications } = JSON.parse(await this.#laptop.run(`cat ${this.#folder}/system.json`));
    return applications[this.#applications.indexOf(application)];
  }

  /** All that a service has written to its standard output. */
  async linesOf(application: string, service: string): Promise<string[]> {
    const { composeProject } = await this.factsOf(application);
    return (await this.#laptop.run(`docker logs ${composeProject}-${service}-1`)).split('\n');
  }

  /** The answer or the refusal of the application's service `dstack-agent`. */
  async ask(application: string, path: string): Promise<Record<string, string>> {
    const { composeProject } = await this.factsOf(application);
    const socket = `/var/lib/docker/volumes/${composeProject}_dstack/_data/dstack.sock`;
    return JSON.parse(await this.#laptop.run(`curl -sS --unix-socket ${socket} 'http://localhost${path}'`, 'root'));
  }

  #command(): string {
    const files = this.#applications.map((folder) => `--compose ${folder}/docker-compose.yaml`);
    return `dstack dev --dir ${this.#folder} ${files.join(' ')}`;
  }
}
