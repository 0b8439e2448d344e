import { cpSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.js';
import type { KmsOverrides } from '../../../src/app/kms/services.js';
import { createAdminCall, type AdminCall } from '../../../src/cli/kms/admin-client.js';
import { tryKeyDirectory } from '../../../src/cli/kms/check/key-directory.js';
import { hex } from '../../../src/lib/encoding/hex.js';
import {
  attestedClient,
  clock,
  configOf,
  createWorkspace,
  machineOf,
  type TestApp,
  type Workspace,
} from '../development-kms.js';
import { portOf } from '../recorded-kms.js';
import { serving } from './onboard-client.js';
import { startSource, stops, unattended } from './replicas.js';
import { fileGovernance, type Governance, type ListedRoot } from './rotation.js';

export interface Epochs {
  readonly epochs: readonly ListedRoot[];
  readonly problems: readonly string[];
  readonly notes: readonly string[];
}

export interface ServedKey {
  readonly key: string;
  readonly rootEpoch: number;
  readonly appEpoch: number;
}

/** A KMS in this process with a policy file of its own, as an operator drives it. `stopAll` stops it. */
export class Replica {
  readonly workspace: Workspace;
  /** Edits the policy file of this replica. */
  readonly owner: Governance;
  readonly call: AdminCall;
  /** `core.…` of the next start, beyond that of the workspace. */
  core: Record<string, unknown>;
  overrides: KmsOverrides = { clock };
  #app: KmsApp | null;

  private constructor(workspace: Workspace, core: Record<string, unknown>, app: KmsApp | null) {
    this.workspace = workspace;
    this.core = core;
    this.#app = app;
    this.owner = fileGovernance(workspace.policyFile);
    this.call = createAdminCall({
      config: null,
      address: `unix:${this.path('admin.sock')}`,
      token: null,
      rootCa: null,
    });
    stops.push(() => this.stop().then(() => rmSync(workspace.directory, { recursive: true, force: true })));
  }

  /** The first replica, with its root registered. */
  static async bootstrap(apps: readonly TestApp[], core: Record<string, unknown> = {}): Promise<Replica> {
    const { workspace, app } = await startSource(core, apps);
    const replica = new Replica(workspace, core, app);
    await replica.owner.register(await replica.newest());
    return replica;
  }

  /** A replica with a copy of this one's policy and no keys, not started. */
  sibling(core: Record<string, unknown> = {}): Replica {
    const workspace = createWorkspace();
    for (const name of ['images.json', 'policy.json']) cpSync(this.path(name), join(workspace.directory, name));
    return new Replica(workspace, { ...this.core, ...core }, null);
  }

  /** A sibling that has got its keys from this one. */
  async join(core: Record<string, unknown> = {}): Promise<Replica> {
    const [first] = (await this.epochs()).epochs;
    const replica = this.sibling({ ...unattended(first?.k256_pubkey ?? '', [this.url]), ...core });
    await serving(await replica.start());
    return replica;
  }

  get app(): KmsApp {
    if (this.#app === null) throw new Error('the replica is not running');
    return this.#app;
  }

  get url(): string {
    return `https://localhost:${portOf(this.app)}`;
  }

  /** The text of the policy file: keep it, and put it back later or give it to another replica. */
  get policy(): string {
    return readFileSync(this.workspace.policyFile, 'utf8');
  }

  set policy(text: string) {
    writeFileSync(this.path('policy.new'), text);
    renameSync(this.path('policy.new'), this.workspace.policyFile);
  }

  path(...names: readonly string[]): string {
    return join(this.workspace.directory, ...names);
  }

  setAppEpoch({ appId }: TestApp, epoch: number): void {
    const policy = JSON.parse(this.policy) as { apps: Record<string, object> };
    for (const [id, entry] of Object.entries(policy.apps))
      if (id.toLowerCase().endsWith(hex(appId))) Object.assign(entry, { currentAppEpoch: epoch });
    this.policy = JSON.stringify(policy);
  }

  /** Stops it first if it runs. */
  async start(): Promise<KmsApp> {
    await this.stop();
    const app = createKmsApp(configOf(this.workspace, this.core), this.overrides);
    await app.start();
    return (this.#app = app);
  }

  async stop(): Promise<void> {
    const app = this.#app;
    this.#app = null;
    await app?.stop(0);
  }

  /** Stops it, and leaves the key directory as it was at this moment, which is what SIGKILL would leave. */
  async kill(): Promise<void> {
    const { keys } = this.workspace;
    cpSync(keys, `${keys}.killed`, { recursive: true });
    await this.stop();
    rmSync(keys, { recursive: true });
    renameSync(`${keys}.killed`, keys);
  }

  /** Calls one of the epoch methods of Admin. Rejects with the text of a refusal. */
  async epochs(method = 'ListRootEpochs', message = {}): Promise<Epochs> {
    return (await this.call(method, message, 35_000)) as unknown as Epochs;
  }

  async newest(method?: string, message?: object): Promise<ListedRoot> {
    return (await this.epochs(method, message)).epochs.at(-1) as ListedRoot;
  }

  /** Creates, registers and activates the next root. */
  async rotate(): Promise<ListedRoot> {
    const next = await this.newest('CreateRootEpoch');
    await this.owner.register(next);
    await this.owner.activate(next);
    return this.newest();
  }

  /** The key `a` of an application. Rejects with the text of a refusal. */
  async key(app: TestApp, epochs: { root_epoch?: number; app_epoch?: number } = {}): Promise<ServedKey> {
    const client = await attestedClient(portOf(this.app), machineOf(app));
    const answer = (await client.call('GetKey', { name: 'a', ...epochs }).finally(() => client.close())).json();
    if (typeof answer['key'] !== 'string') throw new Error(String(answer['error']));
    return {
      key: answer['key'],
      rootEpoch: Number(answer['root_epoch'] ?? 0),
      appEpoch: Number(answer['app_epoch'] ?? 0),
    };
  }

  /** The readiness checks that are not `ok`, as `status reason: detail`. */
  async complaints(): Promise<readonly string[]> {
    const look = async () => ((await this.call('GetStatus')) as { checks: Record<string, string>[] }).checks;
    // The first answer of the policy can take longer than a probe waits, and adds the check of the root epochs.
    while ((await look()).some(({ reason }) => reason === 'not known yet'));
    const checks = await look();
    return checks
      .filter(({ status }) => status !== 'ok')
      .map(({ status, reason, detail }) => `${status} ${reason}: ${detail}`);
  }

  /** What `dstack kms check` says of the key directory, as `status text`. */
  async check(): Promise<string> {
    const { status, says } = await tryKeyDirectory(configOf(this.workspace, this.core));
    return `${status} ${says}`;
  }
}
