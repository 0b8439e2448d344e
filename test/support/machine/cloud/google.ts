import { newHost } from '../host.ts';
import { OS_IMAGES, type OsImageName } from '../os-images.ts';
import { gcpPcr0 } from '../vendors.ts';
import { actsOn, checkRule, DEFAULT_NETWORK, PRESET_RULES, type Rule } from './firewall.ts';
import { Instance, type Placement } from './instance.ts';
import { Names, TAKEN } from './names.ts';
import { checkName, Resources } from './resources.ts';
import { Storage } from './storage.ts';

export interface NewInstance extends Placement {
  readonly name: string;
  /** The text of a disk.raw of `imageFiles`. */
  readonly bootDisk: string;
  /** Base64 by name. */
  readonly sharedDisk: Readonly<Record<string, string>>;
}

export interface Described {
  readonly status: 'RUNNING' | 'TERMINATED';
  /** Empty while it is stopped, unless the address is static. */
  readonly address: string;
}

export interface StaticAddress {
  readonly name: string;
  readonly address: string;
  readonly region: string;
}

function gcpImage(name: string): OsImageName {
  if (!Object.hasOwn(OS_IMAGES, name) || !OS_IMAGES[name as OsImageName].platforms.includes('gcp-tdx'))
    throw new Error(`there is no image ${name.slice(0, 64)} for Google Cloud`);
  return name as OsImageName;
}

/** What the archive of an OS image holds, as base64. Its disk only names the image. */
export function imageFiles(name: string): Readonly<Record<string, string>> {
  const { hash, files } = OS_IMAGES[gcpImage(name)];
  const { 'sha256sum.txt': checksums, 'measurement.gcp.cbor': document } = files;
  const identity: Record<string, Uint8Array | string> =
    checksums === undefined || document === undefined
      ? { 'auth_hash.txt': `${hash}\n` }
      : { 'digest.txt': `${hash}\n`, 'sha256sum.txt': checksums, 'measurement.gcp.cbor': document };
  const all = Object.entries({ 'disk.raw': name, ...identity });
  return Object.fromEntries(all.map(([file, content]) => [file, Buffer.from(content).toString('base64')]));
}

/** Stands in for one project of Google Cloud. Functions that boot a machine return its `bootError`. */
export class Google {
  readonly storage = new Storage();
  readonly names = new Names();
  readonly networks = new Resources<string>('network');
  /** For reading. The methods below change them, and tell the instances. */
  readonly rules = new Resources<Rule>('firewall rule');
  readonly instances = new Resources<Instance>('instance');
  readonly addresses = new Resources<StaticAddress>('address');
  /** No list shows the instances of these zones. */
  readonly unreachableZones = new Set<string>();
  /** The error with which the Compute API answers every list, such as `forbidden` or `SERVICE_DISABLED`. */
  listError: string | null = null;
  readonly #guestFiles: Readonly<Record<string, string>>;
  #firmware = 0;
  #hosts = 0;

  constructor(guestFiles: Readonly<Record<string, string>>) {
    this.#guestFiles = guestFiles;
    this.networks.add(DEFAULT_NETWORK, DEFAULT_NETWORK);
    for (const rule of PRESET_RULES) this.rules.add(rule.name, rule);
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
    return this.instances.get(name);
  }

  describe(name: string): Described | null {
    if (!this.instances.has(name)) return null;
    const { isRunning, guest } = this.instance(name);
    const hasAddress = isRunning || this.#isStatic(guest.address);
    return { status: isRunning ? 'RUNNING' : 'TERMINATED', address: hasAddress ? guest.address : '' };
  }

  /** Each instance lands on a host of its own, so no device id can be known in advance. */
  async create({ name, bootDisk, sharedDisk, zone, network, tags }: NewInstance): Promise<string> {
    this.instances.checkNew(name);
    if (TAKEN.includes(name)) throw new Error(`The name '${name}' is in use`);
    if (!/^[a-z]+-[a-z]+\d+-[a-z]$/.test(zone)) throw new Error(`'${zone}' is no zone`);
    this.networks.get(network);
    for (const tag of tags) checkName(tag);
    const files = Object.entries(sharedDisk).map(([file, base64]) => [file, Buffer.from(base64, 'base64')] as const);
    const instance = new Instance(name, {
      image: gcpImage(bootDisk),
      sharedDisk: Object.fromEntries(files),
      placement: { zone, network, tags },
      host: this.#newHost(),
      files: this.#guestFiles,
      isUnnamed: this.names.isKeptByHand,
    });
    this.instances.add(name, instance);
    await this.#enforceRules();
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

  /** With its disk and its vTPM. Rules, images and a static address outlive it. */
  async delete(name: string): Promise<void> {
    if (!this.instances.has(name)) return;
    const { guest } = this.instance(name);
    this.instances.delete(name);
    await guest.stop();
  }

  async deleteAll(): Promise<void> {
    for (const { name } of this.instances.all()) await this.delete(name);
    await this.names.reset();
  }

  /** Gives <label>.example.com the address of an instance, and no other. The record outlives that instance. */
  point(label: string, name: string): void {
    const followsInstance = !this.names.isKeptByHand && this.instances.has(label);
    if (!/^[a-z][-a-z\d]*$/.test(label) || TAKEN.includes(label) || followsInstance)
      throw new Error(`The name '${label}' is invalid or in use`);
    this.names.set(label, this.instance(name).guest.address);
  }

  async changeTags(name: string, how: 'add' | 'remove', given: readonly string[]): Promise<void> {
    for (const tag of given) checkName(tag);
    const instance = this.instance(name);
    const tags = new Set(instance.placement.tags)[how === 'add' ? 'union' : 'difference'](new Set(given));
    instance.placement = { ...instance.placement, tags: [...tags].sort() };
    await this.#enforceRules();
  }

  async createRule(rule: Rule): Promise<void> {
    this.rules.checkNew(rule.name);
    this.networks.get(rule.network);
    await this.#setRule(rule);
  }

  updateRule(name: string, change: Partial<Pick<Rule, 'ports' | 'sources' | 'targetTags'>>): Promise<void> {
    return this.#setRule({ ...this.rules.get(name), ...change });
  }

  async deleteRule(name: string): Promise<void> {
    this.rules.delete(name);
    await this.#enforceRules();
  }

  /** Makes the present address of an instance static. */
  reserve(wanted: StaticAddress): StaticAddress {
    const { name, address, region } = wanted;
    this.addresses.checkNew(name);
    if (this.#isStatic(address)) throw new Error(`The address ${address} is static already`);
    const user = this.userOf(address);
    if (user?.isRunning !== true || user.placement.zone.slice(0, -2) !== region)
      throw new Error(`No instance in the region ${region} has the address ${address}`);
    return this.addresses.add(name, wanted);
  }

  release(name: string): void {
    const user = this.userOf(this.addresses.get(name).address);
    if (user !== undefined) throw new Error(`The address '${name}' is in use by the instance '${user.name}'`);
    this.addresses.delete(name);
  }

  userOf(address: string): Instance | undefined {
    return this.instances.all().find(({ guest }) => guest.address === address);
  }

  #isStatic(address: string): boolean {
    return this.addresses.all().some((reserved) => reserved.address === address);
  }

  async #setRule(rule: Rule): Promise<void> {
    checkRule(rule);
    for (const tag of rule.targetTags) checkName(tag);
    this.rules.set(rule.name, rule);
    await this.#enforceRules();
  }

  async #enforceRules(): Promise<void> {
    for (const instance of this.instances.all())
      await instance.setRules(this.rules.all().filter((rule) => actsOn(rule, instance.placement)));
  }

  #newHost() {
    return newHost(`google-${++this.#hosts}`);
  }
}
