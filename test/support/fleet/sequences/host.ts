// The machines of one fleet. Each is a KMS process with a disk and a clock of its own.
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, createWriteStream, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parse, stringify } from 'smol-toml';
import { listens } from '../../../../src/cli/dev/responses.ts';
import { type Settings, simulatedIn, storedIn } from '../../../../src/cli/shared/fleet-file/machine-settings.ts';
import { composeInside } from '../../../../src/cli/shared/compose/docker-compose.ts';
import { firstAppId } from '../../../../src/cli/shared/project/project.ts';
import { tableOf } from '../../../../src/cli/shared/compose/tree.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../../../src/lib/config/development-root-files.ts';
import { mergeDocuments } from '../../../../src/lib/config/merge.ts';
import { sha256 } from '../../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../../src/lib/encoding/hex.ts';
import { TlsClient } from '../../tls-client.ts';
import { LOOPBACK, type Network } from './network.ts';
import { startKms } from './process.ts';

export interface Machine {
  readonly name: string;
  /** Its measured kms.toml. */
  readonly settings: string;
  /** Decides its measurement. */
  appId: string;
  measurement: string;
  /** Seconds by which its clock is ahead. */
  shift: number;
  isLost: boolean;
  /** Settings that are not those of the fleet. Only a copy of a key directory has some. */
  readonly foreign?: Settings;
}

/** Milliseconds. A KMS that waits for its policy or for a root never gets ready. */
const PATIENCE = { start: 120_000, ready: 4_000 };

export class Host {
  machines = new Map<string, Machine>();
  readonly #running = new Map<string, ChildProcess>();
  readonly #directory: string;
  readonly #hardware: string;
  readonly #network: Network;
  readonly #env: Readonly<Record<string, string>>;

  /** @param hardware the folder with the seed of the simulated hardware */
  constructor(directory: string, hardware: string, network: Network, env: Readonly<Record<string, string>>) {
    this.#directory = directory;
    this.#hardware = hardware;
    this.#network = network;
    this.#env = env;
  }

  get running(): readonly Machine[] {
    return [...this.machines.values()].filter(({ name }) => this.isRunning(name));
  }

  isRunning(name: string): boolean {
    return this.#running.has(name);
  }

  keysOf(name: string): string {
    return join(this.#directory, name, 'keys');
  }

  /** A KMS begins its log when it first serves. */
  hasKeys(name: string): boolean {
    return existsSync(join(this.keysOf(name), 'audit'));
  }

  /** The machine pauses meanwhile, since it renames files as it runs. */
  copyKeys(name: string, target: string): void {
    const child = this.#running.get(name);
    child?.kill('SIGSTOP');
    try {
      cpSync(this.keysOf(name), target, { recursive: true });
    } finally {
      child?.kill('SIGCONT');
    }
  }

  /** Takes the files of a described machine. */
  install(name: string, folder: string): void {
    const measured = readFileSync(join(folder, 'app-compose.json'), 'utf8');
    const file = tableOf(tableOf(composeInside(measured)?.document['configs'])['kms.toml']);
    this.machines.set(name, {
      name,
      settings: String(file['content']).split('$$').join('$'),
      appId: firstAppId(hex(sha256(measured))),
      measurement: JSON.parse(readFileSync(join(folder, 'machine.json'), 'utf8')).measurement,
      shift: 0,
      isLost: false,
    });
  }

  /**
   * Serves a copy of a key directory with its own policy file. It shows the measurement of `model`, in evidence that
   * does not verify.
   */
  async serveCopy(copy: string, model: Machine): Promise<string> {
    const name = `copy-${this.machines.size}`;
    cpSync(copy, join(this.#directory, name), { recursive: true });
    writeFileSync(join(this.#directory, name, 'seed'), 'ab'.repeat(32));
    const core = {
      insecure_skip_self_authorization: true,
      auth_api: { type: 'file', file: { path: 'policy.json' } },
      evidence: { seed_file: 'seed' },
      audit: { peers: [] },
    };
    const settings = model.settings.replaceAll(/^expected_root = .*$/gm, '');
    this.machines.set(name, { ...model, name, settings, shift: 0, isLost: false, foreign: { core } });
    await this.boot(name);
    return name;
  }

  /** Starts it, or starts it again. */
  async boot(name: string): Promise<void> {
    await this.stop(name);
    const { settings, appId, shift, foreign = {} } = this.machines.get(name) as Machine;
    const [port, adminPort] = [await this.#network.ownPort(name, 'url'), await this.#network.ownPort(name, 'admin')];
    const disk = join(this.#directory, name);
    const placed = {
      rpc: { address: LOOPBACK, port },
      core: {
        onboard: { address: LOOPBACK, port },
        admin: { address: LOOPBACK, port: adminPort, socket: '' },
        evidence: { app_id: appId },
        attestation: { root_ca: { aws_nitro_enclave: join(this.#hardware, DEVELOPMENT_ROOT_FILES.aws_nitro_enclave) } },
      },
    };
    const parts = [simulatedIn(this.#hardware), storedIn(disk), placed, foreign];
    mkdirSync(disk, { recursive: true, mode: 0o700 });
    writeFileSync(join(disk, 'kms.toml'), stringify(parts.reduce<Settings>(mergeDocuments, parse(settings))));
    const child = startKms({ cwd: disk, shift, env: this.#env });
    this.#running.set(name, child);
    const log = `${disk}.log`;
    child.stdout.resume();
    child.stderr.pipe(createWriteStream(log, { flags: 'a' }));
    const isOpen = async (one: number): Promise<boolean> => {
      if (child.exitCode !== null) throw new Error(`${name} has ended:\n${readFileSync(log, 'utf8').slice(-2000)}`);
      return listens({ host: LOOPBACK, port: one });
    };
    const hasKeys = this.hasKeys(name);
    await within(PATIENCE.start, async () => (await isOpen(port)) || (hasKeys && (await isOpen(adminPort))));
    if (hasKeys) await within(PATIENCE.ready, async () => (await isOpen(port)) && isReady(port));
  }

  async setClock(name: string, shift: number): Promise<void> {
    const machine = this.machines.get(name) as Machine;
    // A KMS warns for a day of a clock that was set back. A second start ends that warning, and stands for that day.
    const starts = shift < machine.shift && shift === 0 ? 2 : 1;
    machine.shift = shift;
    if (this.isRunning(name)) for (let count = 0; count < starts; count++) await this.boot(name);
  }

  async stop(name: string, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const child = this.#running.get(name);
    this.#running.delete(name);
    if (child?.kill(signal)) await once(child, 'close');
  }

  async stopAll(signal?: NodeJS.Signals): Promise<void> {
    await Promise.all([...this.#running.keys()].map((name) => this.stop(name, signal)));
  }

  async wipe(name: string): Promise<void> {
    await this.stop(name);
    rmSync(join(this.#directory, name), { recursive: true, force: true });
  }
}

async function within(ms: number, isDone: () => Promise<boolean>): Promise<void> {
  const until = performance.now() + ms;
  while (performance.now() < until && !(await isDone())) await delay(100);
}

function isReady(port: number): Promise<boolean> {
  const client = new TlsClient(port);
  return client
    .get('/ready')
    .then(
      ({ status }) => status === 200,
      () => false,
    )
    .finally(() => client.close());
}
