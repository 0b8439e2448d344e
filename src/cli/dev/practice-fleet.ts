import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { messageChain } from '../../lib/errors/base.ts';
import { applyFleet } from '../fleet/commands.ts';
import { readFleetFile } from '../shared/fleet-file/fleet-file.ts';
import { hostOf, portOf } from '../shared/fleet-file/fleet-schema.ts';
import { isServing } from '../kms/onboard-client.ts';
import { type DstackProcess, startDstack } from './child.ts';
import { replaceFile } from '../shared/development/folder.ts';
import { freePort } from './free-port.ts';
import { httpClient } from './http.ts';
import { practiceDatabase } from './practice-database.ts';
import { practiceFile, replicaTable } from './practice-file.ts';
import { PracticeHost } from './practice-host.ts';
import { listens, opened } from './responses.ts';
import { typed } from './shell.ts';
import type { Workspace } from './workspace.ts';
import { editPolicy, setRevision } from '../policy/edit.ts';
import { REMEMBERED_MEMBER, revisionSchema } from '../../kms/authorization/revision.ts';
import { z } from 'zod';
import { type Machine, readMachines } from '../fleet/folder/machines.ts';
import { recordsOf } from '../shared/fleet-folder/records.ts';

const refusingService = z.object({
  concerns: z.array(z.string()).refine((concerns) => concerns.includes('went-back')),
  [REMEMBERED_MEMBER]: revisionSchema,
});

/** The exit status of `dstack fleet` where a person must act. */
const PERSON_MUST_ACT = 4;
/** Three are needed: for the first machine, for the others, and to join those. */
const MAX_APPLIES = 5;

/** Plays the host, and at the first start the operator, of the fleet.toml in a development folder. */
export class PracticeFleet {
  readonly #workspace: Workspace;
  readonly #say: (line: string) => void;
  readonly #file: string;
  readonly #host: PracticeHost;
  /** Each machine is booted once, so one that the user has killed stays down. */
  readonly #booted = new Map<string, Machine>();
  /** The running policy service, and the URL of its database if it reads one. */
  #policy: { readonly service: DstackProcess; readonly database: string | null } | null = null;

  constructor(workspace: Workspace, say: (line: string) => void) {
    this.#workspace = workspace;
    this.#say = say;
    this.#file = join(workspace.directory, 'fleet.toml');
    this.#host = new PracticeHost(workspace.directory);
  }

  /** An existing file stays as it is. @param firstPort 0 for free ports */
  async writeFile(count: number, firstPort: number): Promise<void> {
    if (existsSync(this.#file)) return;
    const port = (offset: number): Promise<number> => freePort(firstPort === 0 ? 0 : firstPort + offset);
    const replicas = [];
    for (let at = 0; at < count; at++)
      replicas.push({ name: `kms-${'abcdefgh'[at]}`, port: await port(at), adminPort: await port(1000 + at) });
    const [service, issuer] = [`http://127.0.0.1:${await port(-1)}`, `https://localhost:${await port(999)}`];
    const head = await practiceFile(this.#workspace.directory, service, issuer);
    replaceFile(this.#file, head + replicas.map(replicaTable).join(''), 0o644);
  }

  async startPolicyService(log: number): Promise<DstackProcess> {
    const { authApi } = readFleetFile(this.#file).config;
    if (authApi.type !== 'webhook') throw new Error(`${typed(this.#file)} must keep its auth_api.webhook.url`);
    const address = { host: '127.0.0.1', port: portOf(authApi.url) };
    if (await listens(address)) throw new Error(`port ${address.port} of the policy service is in use`);
    const { directory, paths } = this.#workspace;
    const database = practiceDatabase(this.#workspace);
    const args = [
      'policy',
      'serve',
      '--policy',
      database ?? paths.policy,
      '--listen',
      `${address.host}:${address.port}`,
    ];
    const service = startDstack('policy service', args, log, directory, true);
    this.#policy = { service, database };
    await opened(service, address);
    return service;
  }

  /** Replaces the policy service when fleet.toml comes to name a database, another one, or none. */
  async followPolicy(log: number): Promise<void> {
    const database = practiceDatabase(this.#workspace);
    if (this.#policy === null || this.#policy.database === database) return;
    await this.#policy.service.stop();
    const service = await this.startPolicyService(log);
    service.failed.catch((error: unknown) => this.#say(`${messageChain(error)}. To start it, restart dstack dev.`));
    this.#say(`the policy service now reads ${database ?? typed(this.#workspace.paths.policy)}`);
  }

  /** A development policy is there to be edited by hand, so that must not stop the fleet. An older file still does. */
  async numberEditByHand(): Promise<void> {
    const { authApi } = readFleetFile(this.#file).config;
    if (authApi.type !== 'webhook' || this.#policy?.database !== null) return;
    const client = httpClient(`http://127.0.0.1:${portOf(authApi.url)}`);
    const health = await client
      .get('/health')
      .then((response) => response.json())
      .catch(() => null)
      .finally(() => client.close());
    const inForce = refusingService.safeParse(health).data?.[REMEMBERED_MEMBER];
    if (inForce === undefined) return;
    const edit = await editPolicy(this.#workspace.paths.policy, (policy) => {
      if (policy.number === inForce.number && !policy.follows(inForce)) setRevision(policy, inForce.number + 1);
    });
    if (edit.isChanged)
      this.#say(
        `your edit of the policy is now revision ${edit.policy.number}. In production, run \`dstack policy renumber\` for that.`,
      );
  }

  /** Plays the load balancer at the issuer's address, which must outlive every replica. It ends with this process. */
  async forwardIssuer(): Promise<void> {
    const { issuer } = readFleetFile(this.#file).config.identity;
    if (issuer === null || hostOf(issuer) !== 'localhost' || this.urls().includes(issuer)) return;
    const forward = async (client: Socket): Promise<void> => {
      for (const address of this.urls().map((url) => ({ host: '127.0.0.1', port: portOf(url) })))
        if (await listens(address)) return pipeline(client, connect(address), client);
      client.destroy();
    };
    const server = createServer((client) => {
      forward(client.on('error', () => undefined)).catch(() => client.destroy());
    });
    await once(server.listen(portOf(issuer), '127.0.0.1').unref(), 'listening');
  }

  /** Takes the operator's steps until all replicas serve. */
  async setUp(): Promise<void> {
    for (let round = 1; ; round++) {
      this.#say('running `dstack fleet apply` …');
      const { status = 0, text } = await applyFleet({ file: this.#file, without: [] }, () => undefined);
      if (status === 0) return;
      if (status !== PERSON_MUST_ACT || round === MAX_APPLIES) throw new Error(text.join('\n'));
      await this.followMachines();
    }
  }

  /** Stops the machines that were retired, and boots the new ones. @throws Error if one does not boot */
  async followMachines(): Promise<void> {
    const machines = readMachines(this.#workspace).filter(({ isAdopted }) => !isAdopted);
    for (const [name, { measurement, url }] of this.#booted) {
      if (machines.some((one) => one.name === name && one.measurement === measurement && one.url === url)) continue;
      this.#booted.delete(name);
      await this.#host.stop(name);
      this.#say(`${name} is retired, and has stopped`);
    }
    const boots = machines.filter(({ name }) => !this.#booted.has(name)).map((machine) => this.#boot(machine));
    await Promise.allSettled(boots);
    await Promise.all(boots);
  }

  urls(): string[] {
    return readFleetFile(this.#file).replicas.map(({ url }) => url);
  }

  /** True if a replica of the file has its keys, and no leaked root is being replaced. */
  async isServing(): Promise<boolean> {
    if (recordsOf(readFleetFile(this.#file)).leak?.machines.length) return false;
    return (await Promise.all(this.urls().map((url) => isServing(new URL(url))))).includes(true);
  }

  /** Puts the first and the current CA certificate where a single KMS has them. */
  copyRoots(): void {
    const { directory, paths } = this.#workspace;
    const current = readFileSync(join(directory, 'kms-ca.pem'), 'utf8');
    const [first, newest] = [join(paths.keys, 'epochs/0/root-ca.crt'), join(paths.keys, 'root-ca.crt')];
    mkdirSync(dirname(first), { recursive: true });
    if (!existsSync(first)) replaceFile(first, current, 0o644);
    if (!existsSync(newest) || readFileSync(newest, 'utf8') !== current) replaceFile(newest, current, 0o644);
  }

  async stop(): Promise<void> {
    await Promise.all([this.#host.close(), this.#policy?.service.stop()]);
  }

  async #boot(machine: Machine): Promise<void> {
    const { name, url } = machine;
    const log = `log: ${typed(this.#host.logOf(name))}`;
    this.#booted.set(name, machine);
    const kms = await this.#host.boot(machine).catch((cause: unknown) => {
      throw new Error(`${name} did not boot (${log})`, { cause });
    });
    this.#say(`${name} has booted at ${url}, as process ${kms.pid}`);
    kms.failed.catch((error: unknown) => this.#say(`${messageChain(error)} (${log}). To boot it, restart dstack dev.`));
  }
}
