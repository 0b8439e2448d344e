// One fleet with all around it: the workstation's folder, the machines, the network and the policy service.
import { cpSync, existsSync, globSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { PostgresServer } from '../../../../bench/postgres-server.ts';
import { practiceFile, replicaTable } from '../../../../src/cli/dev/practice-file.ts';
import { createWorkspace, type Workspace } from '../../../../src/cli/dev/workspace.ts';
import { Host } from './host.ts';
import { Network } from './network.ts';
import { HAND_MADE, Policies, type Policy, type PolicyKind, writePolicy } from './policies.ts';
import { type Ended, runCommand } from './process.ts';
import { readMachines } from '../../../../src/cli/fleet/folder/machines.ts';
import { recordsOf } from '../../../../src/cli/shared/fleet-folder/records.ts';

export interface Kind {
  readonly origin: 'described' | 'adopted';
  readonly policy: PolicyKind;
  readonly replicas: number;
  /** True if the policy service has a certificate. */
  readonly hasTls?: true;
}

/** All that is neither on a disk nor a machine. */
interface State {
  /** fleet.toml without its replicas. */
  head: string;
  listed: string[];
  adopted: string[];
  /** The replicas that the operator means to replace. */
  outgoing: string[];
  /** The number of names that were given out. */
  named: number;
  /** The admin token of the adopted replicas. */
  token: string;
  /** Seconds by which the workstation's clock is ahead. */
  shift: number;
  /** The earlier versions of the policy in force. */
  history: Policy[];
  /** The root epoch under which a key directory was last copied. */
  copiedUnder: number;
  /** The number of alarms that were cleared. */
  acknowledged: number;
  /** The `dstack policy` commands that a restore has undone, and that their editors remember; null without a restore. */
  lostEdits: string[] | null;
}

export class Site {
  readonly kind: Kind;
  /** The folder of fleet.toml. */
  readonly folder: string;
  readonly workspace: Workspace;
  readonly network: Network;
  readonly host: Host;
  readonly policies: Policies;
  /** The steps and commands so far, for the message of a failure. */
  trace: string[] = [];
  state: State = {
    head: '',
    listed: [],
    adopted: [],
    outgoing: [],
    named: 0,
    token: '',
    shift: 0,
    history: [],
    copiedUnder: -1,
    acknowledged: 0,
    lostEdits: null,
  };
  readonly #live: string;
  readonly #saved: string;
  #memory = { state: this.state, machines: new Map() };
  #restoreDatabase: (() => void) | undefined;

  private constructor(kind: Kind, directory: string, network: Network, policyPort: number, database?: PostgresServer) {
    this.kind = kind;
    this.#live = join(directory, 'live');
    this.#saved = join(directory, 'saved');
    this.folder = join(this.#live, 'fleet');
    mkdirSync(this.folder, { recursive: true });
    this.workspace = createWorkspace(this.folder, { kms: policyPort, agent: policyPort }, Date.now() / 1000);
    // The commands must find no configuration of a KMS beside fleet.toml.
    rmSync(this.workspace.paths.kmsConfig);
    this.network = network;
    this.policies = new Policies(kind, this.folder, this.#live, policyPort, database);
    this.host = new Host(join(this.#live, 'disks'), this.folder, network, this.policies.trust);
  }

  /** A site whose fleet.toml lists no replica yet. */
  static async create(kind: Kind, directory: string): Promise<Site> {
    const network = new Network();
    const database = kind.policy === 'database' ? await PostgresServer.start() : undefined;
    const site = new Site(kind, directory, network, await network.port('policy'), database);
    // Small files of the log make the disks quick to copy.
    const file = (await practiceFile(site.folder, site.policies.url, '')).replace(
      /^identity\..*/m,
      'audit.segment_mib = 1',
    );
    site.state.head = kind.policy === 'foreign' ? file.replace(/^policy = .*/m, '') : file;
    if (kind.policy === 'shared' || database)
      site.state.head = file.replace('"policy.json"', `"${site.policies.served}"`);
    if (database === undefined) return site;
    writePolicy(site.path('first.json'), {});
    await site.editPolicy('import first.json');
    return site;
  }

  /** Stops everything, and keeps this state for `restore`. */
  async save(): Promise<void> {
    await this.host.stopAll('SIGTERM');
    cpSync(this.#live, this.#saved, { recursive: true, preserveTimestamps: true });
    this.#memory = structuredClone({ state: this.state, machines: this.host.machines });
    this.#restoreDatabase = this.policies.database && this.policies.snapshot();
  }

  async restore(): Promise<void> {
    await this.stop();
    rmSync(this.#live, { recursive: true });
    cpSync(this.#saved, this.#live, { recursive: true, preserveTimestamps: true });
    ({ state: this.state, machines: this.host.machines } = structuredClone(this.#memory));
    this.#restoreDatabase?.();
    this.trace = [];
    await this.policies.start();
    await Promise.all(this.state.listed.map((name) => this.host.boot(name)));
  }

  async stop(): Promise<void> {
    await this.host.stopAll();
    await this.policies.stop();
    this.network.reset();
  }

  /** The second operator's copy of the fleet's folder. */
  get colleague(): string {
    return join(this.#live, 'colleague');
  }

  /** The folder with the last copy of a key directory, and the policy of that time. */
  get copy(): string {
    return join(this.#live, 'copy');
  }

  copyKeys(): void {
    const name = this.state.listed.find((one) => this.host.hasKeys(one));
    if (name === undefined) return;
    rmSync(this.copy, { recursive: true, force: true });
    this.host.copyKeys(name, join(this.copy, 'keys'));
    writePolicy(join(this.copy, 'policy.json'), this.policies.inForce);
    this.state.copiedUnder = this.policies.inForce.currentRootEpoch ?? 0;
  }

  async addReplicas(count: number): Promise<void> {
    for (let added = 0; added < count; added++) this.state.listed.push((10 + this.state.named++).toString(36));
    await this.writeFleetFile();
  }

  async removeReplicas(names: readonly string[]): Promise<void> {
    this.state.listed = this.state.listed.filter((name) => !names.includes(name));
    await this.writeFleetFile();
  }

  async writeFleetFile(): Promise<void> {
    let text = this.state.head;
    for (const name of this.state.listed) {
      const [port, adminPort] = [await this.network.address(name, 'url'), await this.network.address(name, 'admin')];
      text += replicaTable({ name, port, adminPort }) + (this.state.adopted.includes(name) ? 'adopted = true\n' : '');
    }
    writeFileSync(this.path('fleet.toml'), text);
  }

  path(...names: readonly string[]): string {
    return join(this.folder, ...names);
  }

  /** The names of the machines in one of the two folders. */
  recorded(where: 'machines' | 'retired'): string[] {
    return globSync(this.path(where, '*/machine.json')).map((file) => basename(dirname(file)));
  }

  recordOf(name: string): Record<'url' | 'measurement' | 'osImage' | 'expectedRoot', string> {
    return JSON.parse(readFileSync(this.path('machines', name, 'machine.json'), 'utf8'));
  }

  /** The files in roots/, by epoch. */
  get rootFiles(): string[] {
    const files: string[] = [];
    while (existsSync(this.path(`roots/${files.length}.json`))) files.push(this.path(`roots/${files.length}.json`));
    return files;
  }

  get verifiedRoots(): string[] {
    return this.rootFiles.map((file) => JSON.parse(readFileSync(file, 'utf8')).k256_pubkey);
  }

  /** The files of the backups, in the order in which they were really made. */
  get backups(): string[] {
    return globSync(this.path('backups/*/backup.json')).toSorted((a, b) => statSync(a).mtimeMs - statSync(b).mtimeMs);
  }

  /** The admin token of the machine whose admin address is in that text, or else that of the adopted replicas. */
  adminTokenFor(text: string): string {
    const machine = readMachines({ directory: this.folder }).find(({ admin }) => text.includes(String(admin)));
    const tokens = recordsOf({ directory: this.folder }).tokens;
    return (tokens.find(({ hash }) => hash === machine?.tokenHash) ?? tokens.at(-1))?.text ?? this.state.token;
  }

  /** Runs a command at the workstation. */
  run(args: readonly string[], token = this.state.token, cwd = this.folder): Promise<Ended> {
    const env = token === '' ? {} : { DSTACK_KMS_ADMIN_TOKEN: token };
    return runCommand(args, { cwd, shift: this.state.shift, env });
  }

  /** Runs `dstack policy …` on those files. */
  async editPolicy(command: string, files = this.policies.all): Promise<void> {
    for (const file of files) {
      const { status, stdout, stderr } = await this.run(['policy', ...command.split(' '), '--policy', file]);
      this.trace.push(`    policy ${command} -> ${status}`);
      // An edit is written beside a mistake that was made by hand, and a revocation although a replica does not show it.
      const isWritten = status === 0 || status === 4 || stdout.includes(`mistake in the file: apps.${HAND_MADE}`);
      if (!isWritten) throw new Error(`policy ${command} has failed:\n${stdout}${stderr}`);
    }
  }
}
