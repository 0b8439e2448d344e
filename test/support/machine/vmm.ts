import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer as createHttpServer, type IncomingMessage } from 'node:http';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { json } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { Guest } from './guest.ts';
import type { Launch } from './guest/launch.ts';
import { type Host, newHost } from './host.ts';
import { SITE_ADDRESS } from './machine.ts';
import { OS_IMAGES, type OsImageName } from './os-images.ts';

export const VMM_TOKEN = 'token-of-the-vmm';

/** The fields of `VmConfiguration` and `UpdateVmRequest` that this host knows. Like a real one, it ignores others. */
interface VmRequest {
  readonly id?: string;
  readonly name?: string;
  readonly image?: string;
  readonly compose_file?: string;
  readonly app_id?: string | null;
  readonly vcpu?: number;
  readonly memory?: number;
  readonly disk_size?: number;
  readonly kms_urls?: readonly string[];
  readonly update_kms_urls?: boolean;
  readonly ports?: readonly { protocol: string; host_address: string; host_port: number; vm_port: number }[];
  readonly encrypted_env?: string;
  readonly sealed_env?: string;
  readonly user_config?: string;
  readonly app_epoch?: number | null;
  readonly update_app_epoch?: boolean;
  readonly stopped?: boolean;
}

interface Vm {
  readonly name: string;
  readonly guest: Guest;
  readonly forwards: readonly Server[];
  status: 'running' | 'stopped';
  progress: string;
  error: string;
  isErrorKnown?: boolean;
  /** The boot or shutdown in progress. */
  busy: Promise<unknown>;
}

let created = 0;

export function forward(from: Socket, host: string, port: number): void {
  const to = connect({ host, port, allowHalfOpen: true });
  for (const socket of [from, to]) socket.on('error', () => [from, to].map((one) => one.destroy()));
  from.pipe(to).pipe(from);
}

/** Stands in for dstack-vmm: its JSON API over guests of this site. As there, no call waits for a boot, a shutdown or a removal. */
export class Vmm {
  readonly host: Host;
  readonly url: string;
  /** That of dstack 0.5 drops `sealed_env` without an error. The other gives a pin MRCONFIGID of version 3, on every image. */
  release: Launch['release'] = 'tested';
  /** False for a host with `use_mrconfigid` off, which starts no application with a pin. */
  startsPinned = true;
  readonly #vms = new Map<string, Vm>();
  readonly #server = createHttpServer((request, response) => {
    this.#answer(request).then(
      (answer) => response.setHeader('content-type', 'application/json').end(JSON.stringify(answer)),
      (error: unknown) => response.writeHead(400).end(JSON.stringify({ error: String(error) })),
    );
  });

  /** @param number of its host, from 1 */
  constructor(number = 1) {
    this.host = newHost(`host-${number}`);
    this.url = `http://vmm.example.com:${9079 + number}`;
  }

  async start(): Promise<void> {
    await once(this.#server.listen(Number(new URL(this.url).port), SITE_ADDRESS), 'listening');
  }

  async stop(): Promise<void> {
    this.#server.close().closeAllConnections();
    for (const id of this.#vms.keys()) await this.#remove(id);
  }

  /** Those that have booted and run. */
  guests(): readonly Guest[] {
    return [...this.#vms.values()]
      .filter((vm) => vm.status === 'running' && vm.progress === 'done')
      .map(({ guest }) => guest);
  }

  guest(name: string): Guest {
    return this.#named(name).guest;
  }

  /** `ShutdownVm` and `StartVm` for each, side by side. Rejects if a boot fails. */
  async restart(...names: readonly string[]): Promise<void> {
    const vms = names.map((name) => this.#named(name));
    // A machine whose boot has failed has no agent, so it takes `StopVm`.
    for (const vm of vms) await (vm.progress === 'done' ? this.#shutDown(vm) : this.#powerOff(vm));
    await this.settle();
    for (const vm of vms) this.#start(vm);
    await this.settle();
  }

  /** Pulls the plug of the host, changes it, and boots its machines again. Their failures are left for `GetInfo`. */
  async update(change: Partial<Omit<Host, 'name'>>): Promise<void> {
    const running = [...this.#vms.values()].filter(({ status }) => status === 'running');
    for (const vm of running) await this.#powerOff(vm);
    Object.assign(this.host, change);
    for (const vm of running) this.#start(vm);
    for (const vm of running) await vm.busy;
    for (const vm of running) vm.isErrorKnown = true;
  }

  async remove(name: string): Promise<void> {
    for (const [id, vm] of this.#vms) if (vm.name === name) await this.#remove(id);
  }

  /** For a boot that is meant to fail. @returns its error */
  async failedStart(name: string): Promise<string> {
    const vm = this.#named(name);
    await this.#powerOff(vm);
    this.#start(vm);
    await vm.busy;
    vm.isErrorKnown = true;
    return vm.error;
  }

  /** Waits, as a person would, until boots and shutdowns are over. Rejects if a boot failed. */
  async settle(): Promise<void> {
    for (const { busy } of this.#vms.values()) await busy;
    const failed = [...this.#vms.values()].filter(({ error, isErrorKnown }) => error !== '' && !isErrorKnown);
    if (failed.length > 0)
      throw new Error(failed.map(({ name, error }) => `${name} did not boot: ${error}`).join('\n'));
  }

  async #answer(request: IncomingMessage): Promise<object | null> {
    if (request.headers.authorization !== `Bearer ${VMM_TOKEN}`) throw new Error('unauthorized');
    const method = /^\/prpc\/(\w+)\?json$/.exec(request.url ?? '')?.[1];
    const message = (await json(request)) as VmRequest;
    if (method === 'CreateVm') return { id: await this.#create(message) };
    const vm = this.#vm(message.id);
    if (method === 'GetInfo') {
      const { name, status, progress, error, guest } = vm;
      const { id } = message;
      return {
        found: true,
        info: { id, name, status, app_id: guest.deployment.appId, boot_progress: progress, boot_error: error },
      };
    }
    if (method === 'UpdateVm' || method === 'UpgradeApp') return { id: this.#update(vm, message) };
    if (method === 'StartVm') this.#start(vm);
    else if (method === 'ShutdownVm') await this.#shutDown(vm);
    else if (method === 'StopVm') await this.#powerOff(vm);
    else if (method === 'RemoveVm') vm.busy = this.#remove(String(message.id));
    else throw new Error(`Service not found: ${method}`);
    return null;
  }

  #vm(id: string | undefined): Vm {
    const vm = this.#vms.get(id ?? '');
    if (vm === undefined) throw new Error('VM not found');
    return vm;
  }

  #named(name: string): Vm {
    return this.#vm([...this.#vms].find(([, vm]) => vm.name === name)?.[0]);
  }

  async #shutDown(vm: Vm): Promise<void> {
    await vm.guest.askForShutdown();
    vm.busy = vm.guest.whenOff().then(() => (vm.status = 'stopped'));
  }

  async #powerOff(vm: Vm): Promise<void> {
    await vm.busy;
    await vm.guest.powerOff();
    vm.status = 'stopped';
  }

  async #create(request: VmRequest): Promise<string> {
    const ports = (request.ports ?? []).map(({ host_port }) => host_port);
    for (const [id, { name, forwards }] of this.#vms)
      if (forwards.some((server) => ports.includes((server.address() as AddressInfo).port)))
        throw new Error(`host port mapping conflicts with VM ${name} (${id})`);
    const { name = '', compose_file: composeFile = '', vcpu = 0, memory = 0, kms_urls: kmsUrls = [] } = request;
    const appId = request.app_id ?? firstAppId(composeFile);
    const deployment = {
      image: imageOf(request.image),
      composeFile,
      appId,
      vcpu,
      memory,
      kmsUrls,
      appEpoch: request.app_epoch ?? undefined,
      userConfig: request.user_config ?? '',
    };
    const guest = new Guest(`vm-${++created}`, { ...deployment, sealed: this.#sealedFiles(request) ?? {} }, this.host);
    // The default of its release. An operator who changes the release keeps the value, or local disks would be locked.
    guest.hotplugOff = this.release !== '0.5';
    const forwards = (request.ports ?? []).map(({ host_address, host_port, vm_port }) =>
      createServer({ allowHalfOpen: true }, (socket) => forward(socket, guest.address, vm_port)).listen(
        host_port,
        host_address,
      ),
    );
    const vm: Vm = { name, guest, forwards, status: 'stopped', progress: '', error: '', busy: Promise.resolve() };
    const id = randomUUID();
    this.#vms.set(id, vm);
    await Promise.all(forwards.map((server) => once(server, 'listening')));
    if (request.stopped !== true) this.#start(vm);
    return id;
  }

  /** @returns what would be the id of a new application with that compose file; the guest keeps its own */
  #update({ guest: { deployment }, status }: Vm, request: VmRequest): string {
    deployment.composeFile = request.compose_file || deployment.composeFile;
    deployment.sealed = this.#sealedFiles(request) ?? deployment.sealed;
    deployment.userConfig = request.user_config || deployment.userConfig;
    // As on a real host, the files above are written even if the call is refused here.
    if ((request.image ?? request.vcpu ?? request.memory ?? request.disk_size) !== undefined && status !== 'stopped')
      throw new Error('vm should be stopped before resize');
    if (request.image !== undefined) deployment.image = imageOf(request.image);
    deployment.vcpu = request.vcpu ?? deployment.vcpu;
    deployment.memory = request.memory ?? deployment.memory;
    if (request.update_app_epoch === true) deployment.appEpoch = request.app_epoch ?? undefined;
    if (request.update_kms_urls === true) deployment.kmsUrls = request.kms_urls ?? [];
    return request.compose_file ? firstAppId(request.compose_file) : '';
  }

  #sealedFiles({ encrypted_env: legacy, sealed_env }: VmRequest): Record<string, Buffer> | null {
    const sealed = this.release === '0.5' ? undefined : sealed_env;
    if (legacy && sealed) throw new Error('give sealed_env or encrypted_env, not both');
    const hex = sealed || legacy;
    if (!hex) return null;
    if (!/^([0-9a-f]{2})+$/i.test(hex)) throw new Error('bytes must be hex');
    return { [sealed ? '.sealed-env' : '.encrypted-env']: Buffer.from(hex, 'hex') };
  }

  #start(vm: Vm): void {
    if (vm.status === 'running') throw new Error('VM is already running');
    if (
      !this.startsPinned &&
      (JSON.parse(vm.guest.deployment.composeFile) as Record<string, unknown>)['key_provider_id']
    )
      throw new Error('key provider ID requires MrConfigV3, but use_mrconfigid is disabled');
    const { appEpoch, image } = vm.guest.deployment;
    if (appEpoch !== undefined && OS_IMAGES[image].release === '0.5')
      throw new Error(`image ${image} does not support app epoch pins`);
    vm.guest.pinVersion = this.release === '0.5' ? 2 : 3;
    Object.assign(vm, { status: 'running', progress: 'booting', error: '', isErrorKnown: false });
    const boot = async (): Promise<void> => {
      const failed = await vm.guest.boot();
      if (failed.length > 0) throw new Error(`${failed.join(' ')}\n${await vm.guest.journal(...failed)}`);
      await portsAnswer(vm.guest);
      Object.assign(vm, { progress: 'done', error: vm.guest.bootError() });
    };
    vm.busy = boot().catch((error: unknown) => (vm.error = String(error)));
  }

  async #remove(id: string): Promise<void> {
    const { busy, forwards, guest } = this.#vm(id);
    await busy.catch(() => {});
    await guest.stop();
    for (const server of forwards) server.close();
    this.#vms.delete(id);
  }
}

const firstAppId = (composeFile: string): string => createHash('sha256').update(composeFile).digest('hex').slice(0, 40);

function imageOf(name = ''): OsImageName {
  if (!Object.hasOwn(OS_IMAGES, name)) throw new Error(`no image ${name}`);
  return name as OsImageName;
}

/** Waits until the containers listen on the ports that the Compose file publishes. */
export async function portsAnswer(guest: Guest): Promise<void> {
  const published = await guest.run(
    `docker ps --all --quiet | xargs -r docker inspect | jq '.[].HostConfig.PortBindings[]?[].HostPort | tonumber'`,
  );
  const deadline = Date.now() + 120_000;
  for (const port of published.match(/\d+/g) ?? []) {
    // The admin port of a KMS opens only when that has its keys.
    if (port === '8001') continue;
    for (;;) {
      const socket = connect(Number(port), guest.address);
      const isOpen = await once(socket, 'connect').then(Boolean, () => false);
      socket.destroy();
      if (isOpen) break;
      if (Date.now() > deadline) throw new Error(await guest.run('cd /dstack; docker logs $(docker ps -aq) 2>&1'));
      await delay(100);
    }
  }
}
