// The surroundings of one case. Cases share a network namespace, and each has its own addresses, names and processes.
import { type ChildProcess, spawn, type SpawnOptions } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Files of /etc that the site's programs see in place of the machine's. */
const RESOLVER_FILES = { 'resolv.conf': '', hosts: '127.0.0.1 localhost\n', 'nsswitch.conf': 'hosts: files dns\n' };

let sites = 0;

export class Site {
  /** Run in reverse order at the end. */
  readonly cleanups: (() => unknown)[] = [];
  /** Of its services, for the report of a failure. */
  readonly logs: { readonly complaints: readonly string[] }[] = [];
  readonly number = ++sites;
  readonly #folder: string;
  #addresses = 0;

  constructor() {
    const outside = process.env['OUTER_NETWORK'];
    if (outside === undefined || outside === readlinkSync('/proc/self/ns/net'))
      throw new Error('these tests mount file systems and filter packets: run them with `npm test -- dependencies`');
    this.#folder = mkdtempSync(join(tmpdir(), 'site-'));
    for (const [name, text] of Object.entries(RESOLVER_FILES)) this.write(name, text);
  }

  path(...names: readonly string[]): string {
    return join(this.#folder, ...names);
  }

  /** Writes in place, so that running programs see a change of a resolver file. @returns the path */
  write(name: string, text: string): string {
    writeFileSync(this.path(name), text);
    return this.path(name);
  }

  newAddress(): string {
    return `127.${this.number}.0.${++this.#addresses}`;
  }

  /** Starts a program that resolves names by the site's files, and kills it at the end. */
  run(command: readonly string[], options: SpawnOptions = {}): ChildProcess {
    const mounts = Object.keys(RESOLVER_FILES).map((name) => `mount --bind ${name} /etc/${name}`);
    const script = [...mounts, 'exec "$@"'].join(' && ');
    return this.spawn(['unshare', '--mount', 'sh', '-c', script, 'sh', ...command], options);
  }

  /** As `run`, for a program that looks no names up. */
  spawn([program = '', ...args]: readonly string[], options: SpawnOptions = {}): ChildProcess {
    const child = spawn(program, args, { cwd: this.#folder, stdio: 'ignore', ...options });
    const exited = once(child, 'exit');
    this.cleanups.push(() => {
      child.kill('SIGKILL');
      return exited;
    });
    return child;
  }

  async end(): Promise<void> {
    for (const clean of this.cleanups.splice(0).toReversed()) await clean();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
