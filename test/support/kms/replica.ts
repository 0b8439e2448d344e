// The one fixture that starts a KMS for a test, in this process or as a child. `join` makes a fleet of it.
import { cpSync, lstatSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect } from 'vitest';
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import type { KmsOverrides } from '../../../src/app/kms/services.ts';
import { DEVELOPMENT_KMS_IMAGE } from '../../../src/app/kms/simulated-evidence.ts';
import type { AdminCall } from '../../../src/cli/shared/admin/admin-client.ts';
import { tryKeyDirectory } from '../../../src/cli/kms/check/key-directory.ts';
import { parseKmsConfig } from '../../../src/kms/config/kms-config.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { cleanups } from '../cleanups.ts';
import {
  attestedClient,
  clock,
  createWorkspace,
  IMAGE,
  launchMeasurements,
  machineOf,
  type TestApp,
  type Workspace,
} from '../development-kms.ts';
import { type KmsProcess, runKms } from '../kms-process.ts';
import { portOf } from '../recorded-kms.ts';
import { eitherCall, type JsonCall } from './either-call.ts';
import { bootstrapFirst, createRootedKms, hasApplications, makeFirstRoot } from './first-root.ts';
import { post, register, serving } from './onboard-client.ts';
import { fileGovernance, type Governance, type ListedRoot } from './rotation.ts';
import { withRemedies } from '../../../src/cli/remedies.ts';

/** Called by `stopAll`. */
export const stops: (() => Promise<unknown>)[] = [];

/** Stops what the test has started. */
export async function stopAll(): Promise<void> {
  await Promise.all(stops.splice(0).map((stop) => stop()));
}

/** `core.…` of a KMS that makes its own keys at its first start, and needs no entry in its policy. */
export const STANDALONE = {
  insecure_skip_self_authorization: true,
  onboard: { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' },
};

/** `core.…` of a KMS that gets its keys without an operator. @param root secp256k1 root public key, hex */
export const unattended = (root: string, urls: readonly string[]): Record<string, unknown> => ({
  join: urls,
  expected_root: root,
  onboard: STANDALONE.onboard,
});

/** A workspace that knows the OS images of applications and of other replicas. */
export function replicaWorkspace(): Workspace {
  const workspace = createWorkspace();
  const images = [DEVELOPMENT_KMS_IMAGE, IMAGE].map((image) => [hex(image), [launchMeasurements(image)]]);
  writeFileSync(join(workspace.directory, 'images.json'), JSON.stringify(Object.fromEntries(images)));
  return workspace;
}

export interface ReplicaOptions {
  /** Each key replaces that of the workspace. */
  readonly core?: Record<string, unknown>;
  /** Of 127.0.0.1; any free one unless given. */
  readonly port?: number;
  /** The tables `rpc` or `listeners`, in place of `port`. */
  readonly listen?: object;
  /** The clock stands at `NOW` unless these are given. A child takes none. */
  readonly overrides?: KmsOverrides;
  /** A workspace that is given is never deleted. */
  readonly workspace?: Workspace;
  /** The list that gets `remove`. Unless it is given, the replica ends with the test. */
  readonly endsWith?: { push(remove: () => Promise<void>): unknown };
}

export interface ChildOptions {
  /** Bash commands to run first in the same process, e.g. to set a limit. */
  readonly before?: string;
  /** Command that runs `dstack`; this Node and the compiled program by default. */
  readonly program?: readonly string[];
}

export interface Epochs {
  readonly epochs: readonly ListedRoot[];
  readonly problems: readonly string[];
  readonly application_problems: readonly string[];
  readonly notes: readonly string[];
}

export interface ServedKey {
  readonly key: string;
  readonly rootEpoch: number;
  readonly appEpoch: number;
}

/** A KMS with a policy file of its own, as an operator drives it. */
export class Replica {
  readonly workspace: Workspace;
  /** Edits the policy file of this replica. */
  readonly owner: Governance;
  readonly call: AdminCall & JsonCall;
  /** `core.…` of the next start, beyond that of the workspace. */
  core: Record<string, unknown>;
  overrides: KmsOverrides;
  readonly #options: ReplicaOptions;
  #app: KmsApp | null = null;
  #child: KmsProcess | null = null;
  #keepsWindowOpen = false;

  /** Starts nothing. */
  constructor(options: ReplicaOptions = {}) {
    this.#options = options;
    this.workspace = options.workspace ?? replicaWorkspace();
    this.core = options.core ?? {};
    this.overrides = options.overrides ?? { clock };
    this.owner = fileGovernance(this.workspace.policyFile);
    this.call = eitherCall({
      config: null,
      address: `unix:${this.path('admin.sock')}`,
      token: null,
      rootCa: null,
    });
    (options.endsWith ?? cleanups).push(() => this.remove());
  }

  static async start(options: ReplicaOptions = {}): Promise<Replica> {
    const replica = new Replica(options);
    await replica.start();
    return replica;
  }

  /** A replica that serves Onboard. Its policy allows itself and `apps`. */
  static async onboarding(apps: readonly TestApp[], options: ReplicaOptions = {}): Promise<Replica> {
    const replica = new Replica(options);
    replica.policy = '{}';
    await replica.start();
    await register(replica.port, replica.workspace, apps);
    return replica;
  }

  /** The first replica, with its root registered. `stopAll` stops it and its siblings. */
  static async bootstrap(apps: readonly TestApp[], core: Record<string, unknown> = {}): Promise<Replica> {
    const replica = await Replica.onboarding(apps, { core, endsWith: stops });
    await replica.makeKeys();
    await replica.owner.register(await replica.newest());
    await replica.openWindow();
    return replica;
  }

  /** A replica with a copy of this one's policy and no keys, not started. */
  sibling(core: Record<string, unknown> = {}): Replica {
    const replica = new Replica({ core: { ...this.core, ...core }, endsWith: this.#options.endsWith ?? cleanups });
    for (const name of ['images.json', 'policy.json']) cpSync(this.path(name), replica.path(name));
    return replica;
  }

  /** As `dstack kms handover`, now and after each `start`. A test that sets `core.handover` does this itself. */
  async openWindow(): Promise<void> {
    this.#keepsWindowOpen = true;
    if (this.core['handover'] === undefined) await this.call('SetHandoverWindow', { seconds: 3600 });
  }

  /** A sibling that has got its keys from this one. */
  async join(core: Record<string, unknown> = {}): Promise<Replica> {
    const [first] = (await this.epochs()).epochs;
    await this.openWindow();
    const replica = this.sibling({ ...unattended(first?.k256_pubkey ?? '', [this.url]), ...core });
    await serving(await replica.start());
    await replica.openWindow();
    return replica;
  }

  get app(): KmsApp {
    if (this.#app === null) throw new Error('the replica is not running');
    return this.#app;
  }

  /** Of a replica in this process. */
  get isServing(): boolean {
    return this.#app?.life === 'serving';
  }

  get port(): number {
    return this.#options.port ?? this.#child?.port ?? portOf(this.app);
  }

  get #settings(): Record<string, unknown> {
    const { port = 0, listen = { rpc: { address: '127.0.0.1', port } } } = this.#options;
    return { ...listen, core: { ...this.workspace.core, ...this.core } };
  }

  get url(): string {
    return `https://localhost:${this.port}`;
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
    const app = createRootedKms(parseKmsConfig(this.#settings, 'test configuration'), this.overrides);
    await app.start();
    this.#app = app;
    if (this.#keepsWindowOpen && this.isServing) await this.openWindow();
    return app;
  }

  /** Writes the configuration for `dstack kms --config`. @returns its path */
  writeConfig(name = 'config.json'): string {
    writeFileSync(this.path(name), JSON.stringify(this.#settings));
    return this.path(name);
  }

  /** As `start`, but runs `dstack kms`. Resolves when that listens or has ended. */
  async spawn({ before, program }: ChildOptions = {}): Promise<KmsProcess> {
    await this.stop();
    if (hasApplications(this.workspace)) await makeFirstRoot(parseKmsConfig(this.#settings, 'test configuration'));
    return (this.#child = await runKms(['--config', this.writeConfig()], this.path(), before, program));
  }

  /** Bootstraps through Onboard. @returns the secp256k1 root public key, hex */
  async makeKeys(): Promise<string> {
    const { body } = await bootstrapFirst(this.port, this.workspace);
    expect(await this.finish(), 'the KMS serves its new keys').toBe(true);
    return String(body['k256_pubkey']);
  }

  /** Ends Onboard. False if the KMS then fails to start. */
  async finish(): Promise<boolean> {
    if ((await post(this.port, 'Finish', {})).status !== 200) return false;
    while (this.#app?.life === 'onboarding') await delay(5);
    return this.isServing;
  }

  /** A child gets SIGKILL. */
  async stop(): Promise<void> {
    const [app, child] = [this.#app, this.#child];
    this.#app = this.#child = null;
    await app?.stop(0);
    await child?.kill('SIGKILL');
  }

  /** As SIGKILL: the key directory stays as it is at this instant, whatever is being written. */
  async kill(): Promise<void> {
    if (this.#app === null) return this.stop();
    const { keys } = this.workspace;
    const copy = `${keys}.killed`;
    const filter = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false })?.isSocket() === false;
    const listing = (): string => readdirSync(keys, { recursive: true }).join();
    // A rename that was handed to the kernel may still move a file away. Then the instant is the one after it.
    for (let isWhole = false; !isWhole;) {
      rmSync(copy, { recursive: true, force: true });
      try {
        const before = listing();
        cpSync(keys, copy, { recursive: true, filter });
        isWhole = listing() === before;
      } catch (error) {
        const { code, path } = error as NodeJS.ErrnoException;
        if (code !== 'ENOENT' || path === keys) throw error;
      }
    }
    await this.stop();
    rmSync(keys, { recursive: true });
    renameSync(copy, keys);
  }

  async remove(): Promise<void> {
    await this.stop();
    if (this.#options.workspace === undefined) rmSync(this.path(), { recursive: true, force: true });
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
    const client = await attestedClient(this.port, machineOf(app));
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
      .map(({ status, reason, detail }) => withRemedies(`${status} ${reason}: ${detail}`));
  }

  /** What `dstack kms check` says of the key directory, as `status text`. */
  async check(): Promise<string> {
    const { status, says } = await tryKeyDirectory(parseKmsConfig(this.#settings, 'test configuration'));
    return withRemedies(`${status} ${says}`);
  }
}
