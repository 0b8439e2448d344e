import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { CHECKOUT } from '../laptop.ts';
import type { Machine } from '../machine.ts';
import { VENDOR_FOLDER, VENDOR_SETTINGS } from '../vendors.ts';
import { type EnclaveImage, extended, measurementsOf } from './laptop/eif.ts';
import { acceptingSimulation } from './trust.ts';

export interface NewEnclave {
  readonly name: string;
  readonly image: EnclaveImage;
  readonly isDebug: boolean;
}

interface Enclave extends NewEnclave {
  readonly id: string;
}

/** What GetKey gives, in hex, or why the machine has no key. */
export type KeyResult =
  | { readonly key: string; readonly error?: never }
  | { readonly key?: never; readonly error: string };

export const PARENT_INSTANCE_ID = 'i-0123456789abcdef0';
/** Where the laptop has the library that maps vsock to unix sockets, and the sockets of its own listeners. */
export const VSOCK = { folder: '/opt/vsock', shim: '/opt/vsock/shim.so', sockets: '/opt/vsock/sockets' } as const;

const RELAY = `${VSOCK.sockets}/${0xffffffff}:3128`;
const KEY_MS = 60_000;

const quoted = (word: string): string => `'${word.replaceAll("'", String.raw`'\''`)}'`;

export function compileShim(folder: string): void {
  const source = join(import.meta.dirname, '../../native/vsock-shim.cc');
  execFileSync('c++', ['-std=c++23', '-fPIC', '-shared', source, '-o', join(folder, 'shim.so'), '-ldl']);
}

/** Each enclave is a container of the laptop without a network. Every vsock connection of it leads to port 3128 there. */
export class Enclaves {
  readonly #laptop: Machine;
  readonly #started = new Map<string, Enclave>();
  #count = 0;

  constructor(laptop: Machine) {
    this.#laptop = laptop;
  }

  has(name: string): boolean {
    return this.#started.has(name);
  }

  async run(wanted: NewEnclave): Promise<object> {
    if (this.has(wanted.name) && (await this.#isRunning(this.#enclave(wanted.name))))
      throw new Error(`an enclave named ${wanted.name} runs already`);
    if (this.has(wanted.name)) await this.terminate(wanted.name);
    const enclave = { ...wanted, id: `${PARENT_INSTANCE_ID}-enc${String(++this.#count).padStart(15, '0')}` };
    await this.#launch(enclave);
    this.#started.set(enclave.name, enclave);
    return { EnclaveName: enclave.name, EnclaveID: enclave.id };
  }

  async describe(): Promise<readonly object[]> {
    const running = [];
    for (const enclave of this.#started.values()) if (await this.#isRunning(enclave)) running.push(enclave);
    return running.map(({ name, id, image }) => ({
      EnclaveName: name,
      EnclaveID: id,
      State: 'RUNNING',
      Measurements: measurementsOf(image),
    }));
  }

  /** @param chosen a name, an id, or null for all */
  async terminate(chosen: string | null): Promise<void> {
    for (const { name, id } of chosen === null ? [...this.#started.values()] : [this.#enclave(chosen)]) {
      this.#started.delete(name);
      await this.#laptop.run(`docker rm --force ${id} && umount --lazy /run/${id}/devices`, 'root');
    }
  }

  log(name: string): Promise<string> {
    return this.#laptop.run(`docker logs ${this.#enclave(name).id} 2>&1`);
  }

  /** Starts it again. An agent keeps asking, so what it answers after one round of its KMSs counts as the error. */
  async keyOf(name: string, path: string): Promise<KeyResult> {
    const before = this.#enclave(name);
    await this.terminate(name);
    await this.run(before);
    const enclave = this.#enclave(name);
    const socket = `/proc/$(docker inspect --format '{{.State.Pid}}' ${enclave.id})/root/run/dstack.sock`;
    const call = `curl -s --unix-socket ${socket} http://localhost/GetKey --json ${quoted(JSON.stringify({ path }))}`;
    for (const deadline = Date.now() + KEY_MS; ; await delay(200)) {
      const { stdout } = await this.#laptop.attempt(call, 'root');
      const answer = JSON.parse(stdout || '{}') as { key?: string; error?: string };
      if (answer.key !== undefined) return { key: answer.key };
      const log = await this.log(name);
      if (answer.error !== undefined || !(await this.#isRunning(enclave)))
        return { error: `${answer.error ?? ''}\n${log}`.trim() };
      if (Date.now() > deadline) throw new Error(`${name} has neither a key nor an error: ${stdout}\n${log}`);
    }
  }

  #enclave(chosen: string): Enclave {
    const found = [...this.#started.values()].find(({ name, id }) => chosen === name || chosen === id);
    if (found === undefined) throw new Error(`there is no enclave ${chosen}`);
    return found;
  }

  async #isRunning({ id }: Enclave): Promise<boolean> {
    return (await this.#laptop.run(`docker inspect --format '{{.State.Running}}' ${id}`)) === 'true';
  }

  async #launch({ id, image, isDebug }: Enclave): Promise<void> {
    const zeros = '00'.repeat(48);
    const measured = isDebug ? [zeros, zeros, zeros] : Object.values(measurementsOf(image));
    const pcrs = [...measured, zeros, extended(Buffer.from(PARENT_INSTANCE_ID))];
    const read = `docker run --rm --network none --user 0 --entrypoint cat ${quoted(image.tag)} /etc/dstack/dstack.toml`;
    const accepted = acceptingSimulation((await this.#laptop.attempt(read)).stdout, 'default.core');
    const mounts = {
      '/dev/nsm': `/run/${id}/devices/nsm`,
      '/etc/dstack/dstack.json': `/run/${id}/dstack.json:ro`,
      [VENDOR_FOLDER]: `${VENDOR_FOLDER}:ro`,
      [VSOCK.folder]: `${VSOCK.folder}:ro`,
    };
    const shim = [`LD_PRELOAD=${VSOCK.shim}`, `SHIM_VSOCK=${RELAY}`, 'SHIM_LISTEN=/run'];
    const options = [
      ...`--detach --name ${id} --network none --user 0 --workdir / --entrypoint=`.split(' '),
      ...Object.entries(mounts).flatMap(([place, source]) => ['--volume', source.replace(/(:ro)?$/, `:${place}$1`)]),
      ...[...image.environment, ...shim].flatMap((variable) => ['--env', variable]),
    ];
    const programs = `${CHECKOUT}/test/support/machine`;
    await this.#laptop.run(
      `mkdir -p /run/${id}/devices && cd /run/${id}
      echo ${quoted(JSON.stringify({ default: { core: { ...VENDOR_SETTINGS, ...accepted } } }))} >dstack.json
      exec 3<>/dev/fuse
      mount --internal-only -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 nsm devices
      setsid node --import ${programs}/guest/resolve.ts ${programs}/cloud/laptop/nsm.ts ${pcrs.join(' ')} &>nsm.log </dev/null &
      exec 3>&-
      docker run ${[...options, image.tag, ...image.command].map(quoted).join(' ')}`,
      'root',
    );
  }
}
