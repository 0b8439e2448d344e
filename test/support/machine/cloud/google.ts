import { writeFileSync } from 'node:fs';
import { newHost } from '../host.js';
import { OS_IMAGES, type OsImageName } from '../os-images.js';
import { gcpPcr0 } from '../vendors.js';
import { checkRule, type Rule } from './firewall.js';
import { Instance } from './instance.js';

export interface NewInstance {
  readonly name: string;
  /** The text of a disk.raw of `imageFiles`. */
  readonly bootDisk: string;
  /** Base64 by name. */
  readonly sharedDisk: Readonly<Record<string, string>>;
}

export interface Described {
  readonly status: 'RUNNING' | 'TERMINATED';
  /** Empty while it is stopped. */
  readonly address: string;
}

/** The site has these names for itself. */
const TAKEN = ['a', 'b', 'c', 'control', 'gateway', 'images', 'laptop', 'policy', 'registry'];

function gcpImage(name: string): OsImageName {
  if (!Object.hasOwn(OS_IMAGES, name) || OS_IMAGES[name as OsImageName].platform !== 'gcp-tdx')
    throw new Error(`there is no image ${name} for Google Cloud`);
  return name as OsImageName;
}

/** What the archive of an OS image holds. Its disk only names the image. */
export const imageFiles = (name: string): Readonly<Record<string, string>> => ({
  'disk.raw': name,
  'auth_hash.txt': `${OS_IMAGES[gcpImage(name)].hash}\n`,
});

/** Stands in for one project of Compute Engine. Functions that boot a machine return its `bootError`. */
export class Google {
  readonly #instances = new Map<string, Instance>();
  /** By the name of an instance, which they outlive. */
  readonly #rules = new Map<string, readonly Rule[]>();
  readonly #guestFiles: Readonly<Record<string, string>>;
  #firmware = 0;
  #hosts = 0;

  constructor(guestFiles: Readonly<Record<string, string>>) {
    this.#guestFiles = guestFiles;
  }

  /** Hex. That of every machine that boots from now on. */
  get pcr0(): string {
    return gcpPcr0(this.#firmware);
  }

  changeFirmware(): string {
    this.#firmware++;
    return this.pcr0;
  }

  instance(name: string): Instance {
    const found = this.#instances.get(name);
    if (found === undefined) throw new Error(`The instance '${name}' was not found`);
    return found;
  }

  describe(name: string): Described | null {
    const found = this.#instances.get(name);
    if (found === undefined) return null;
    return found.isRunning
      ? { status: 'RUNNING', address: found.guest.address }
      : { status: 'TERMINATED', address: '' };
  }

  /** Each instance lands on a host of its own, so no device id can be known in advance. */
  async create({ name, bootDisk, sharedDisk }: NewInstance): Promise<string> {
    if (!/^[a-z]([-a-z\d]{0,61}[a-z\d])?$/.test(name)) throw new Error(`'${name}' is no valid name of an instance`);
    if (TAKEN.includes(name) || this.#instances.has(name)) throw new Error(`The name '${name}' is in use`);
    const files = Object.entries(sharedDisk).map(([file, base64]) => [file, Buffer.from(base64, 'base64')] as const);
    const instance = new Instance(
      name,
      gcpImage(bootDisk),
      Object.fromEntries(files),
      this.#newHost(),
      this.#guestFiles,
    );
    this.#instances.set(name, instance);
    await instance.setRules(this.rules(name));
    return this.start(name);
  }

  async start(name: string): Promise<string> {
    const instance = this.instance(name);
    return instance.isRunning ? instance.bootError : instance.boot(this.#firmware);
  }

  stop(name: string): Promise<void> {
    return this.instance(name).turnOff('shutDown');
  }

  async restart(name: string): Promise<string> {
    await this.stop(name);
    return this.start(name);
  }

  moveToAnotherHost(name: string): Promise<string> {
    this.instance(name).guest.host = this.#newHost();
    return this.restart(name);
  }

  /** With its disk and its vTPM. */
  async delete(name: string): Promise<void> {
    const instance = this.#instances.get(name);
    this.#instances.delete(name);
    await instance?.guest.stop();
  }

  async deleteAll(): Promise<void> {
    for (const name of this.#instances.keys()) await this.delete(name);
  }

  /** Gives an instance the further name <alias>.example.com, which then leads to no other. */
  point(alias: string, name: string): void {
    if (!/^[a-z][-a-z\d]*$/.test(alias) || TAKEN.includes(alias) || this.#instances.has(alias))
      throw new Error(`The name '${alias}' is invalid or in use`);
    writeFileSync(`/run/site/names/${alias}`, `${this.instance(name).guest.address} ${alias}.example.com\n`);
  }

  rules(name: string): readonly Rule[] {
    return this.#rules.get(name) ?? [];
  }

  /** @returns false if the port has such a rule, which then keeps its sources */
  async addRule(name: string, rule: Rule): Promise<boolean> {
    checkRule(rule);
    const instance = this.instance(name);
    if (this.rules(name).some(({ action, port }) => action === rule.action && port === rule.port)) return false;
    this.#rules.set(name, [...this.rules(name), rule]);
    await instance.setRules(this.rules(name));
    return true;
  }

  async removeRules(name: string, port: string): Promise<void> {
    this.#rules.set(
      name,
      this.rules(name).filter((rule) => rule.port !== port),
    );
    await this.#instances.get(name)?.setRules(this.rules(name));
  }

  #newHost() {
    return newHost(`google-${++this.#hosts}`);
  }
}
