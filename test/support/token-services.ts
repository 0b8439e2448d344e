import { spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { DEVELOPMENT_ROOT_FILES } from '../../src/simulator/roots.ts';
import { createAgentDirectory } from './agent-directory.ts';
import { createWorkspace, IMAGE, SEED, testApp, type Workspace } from './development-kms.ts';
import { DSTACK } from './kms-process.ts';
import { openWindow } from './kms/admin-client.ts';
import { start, stopAll } from './kms/replicas.ts';
import { newestRoot } from './kms/rotation.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

export const SOON = { timeout: 60_000, interval: 100 };

export interface Service {
  /** Standard output and standard error so far. */
  output(): string;
  kill(signal: NodeJS.Signals): Promise<void>;
}

export interface Replica extends Service {
  readonly port: number;
  readonly workspace: Workspace;
}

export interface Guest extends Service {
  readonly appId: string;
  readonly composeHash: string;
  readonly socket: string;
  /** Has a token, by default for `sts.amazonaws.com`. */
  readonly tokenFile: string;
  readonly metricsPort: number;
}

/** Starts a program that ends with the test, and waits until it says `ready`. */
export async function startService(argv: readonly string[], ready: string, env: NodeJS.ProcessEnv): Promise<Service> {
  const [command = '', ...args] = argv;
  const child = spawn(command, args, { env, stdio: ['ignore', 'pipe', 'pipe'] });
  await once(child, 'spawn');
  const closed = once(child, 'close');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
  const kill = async (signal: NodeJS.Signals): Promise<void> => {
    child.kill(signal);
    await closed;
  };
  onTestFinished(() => kill('SIGKILL'));
  await expect.poll(() => output.includes(ready) || child.exitCode !== null, SOON).toBe(true);
  expect(output).toContain(ready);
  return { output: () => output, kill };
}

/** KMS replicas with one policy file and tokens of ten seconds, and their agents. Each is a process that logs at `trace`. */
export class TokenServices {
  readonly replicas: Replica[] = [];
  readonly #template: Workspace;
  readonly #issuer: string;
  readonly #env: NodeJS.ProcessEnv;

  private constructor(template: Workspace, issuer: string, env: NodeJS.ProcessEnv) {
    this.#template = template;
    this.#issuer = issuer;
    this.#env = { ...process.env, RUST_LOG: undefined, ...env };
  }

  static async create(issuer: string, env: NodeJS.ProcessEnv = {}): Promise<TokenServices> {
    // It writes a policy that lists the simulated KMS.
    const { workspace } = await start();
    await stopAll();
    onTestFinished(() => rmSync(workspace.directory, { recursive: true }));
    return new TokenServices(workspace, issuer, env);
  }

  get policyFile(): string {
    return this.#template.policyFile;
  }

  /** The first makes the root, and later ones join the first. */
  async addReplica(): Promise<Replica> {
    const workspace = createWorkspace();
    onTestFinished(() => rmSync(workspace.directory, { recursive: true }));
    cpSync(join(this.#template.directory, 'images.json'), join(workspace.directory, 'images.json'));
    const rpc = { address: '127.0.0.1', port: await sparePort() };
    const [first] = this.replicas;
    if (first !== undefined) await openWindow(first.workspace);
    const core = {
      ...workspace.core,
      auth_api: this.#template.core['auth_api'],
      onboard: { ...rpc, auto_bootstrap_domain: 'localhost' },
      identity: { issuer: this.#issuer, token_lifetime: 10 },
      ...(first && { join: [urlOf(first)], expected_root: (await newestRoot(first.workspace)).k256_pubkey }),
    };
    const config = join(workspace.directory, 'config.json');
    writeFileSync(config, JSON.stringify({ rpc, core }));
    const replica = {
      ...(await this.#start(['kms', '--config', config, '--log-level', 'trace'], 'serving the KMS over')),
      port: rpc.port,
      workspace,
    };
    this.replicas.push(replica);
    return replica;
  }

  /** @param versionOf the application whose id it has; by default it is one of its own */
  async addGuest(name: string, versionOf?: Guest, audience = 'sts.amazonaws.com'): Promise<Guest> {
    const { publicKey } = new X509Certificate(rootCaOf(this.replicas[0] ?? expect.fail('no replica')));
    const pin = publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
    const files = createAgentDirectory({
      kmsUrls: this.replicas.map(urlOf),
      withKeys: false,
      compose: { name, key_provider: 'kms', key_provider_id: pin },
      sysConfig: { vm_config: JSON.stringify({ os_image_hash: IMAGE.toString('hex') }) },
    });
    onTestFinished(files.remove);
    const composeHash = testApp(readFileSync(join(files.path, 'app-compose.json'), 'utf8')).composeHash.toString('hex');
    const appId = versionOf?.appId ?? composeHash.slice(0, 40);
    this.#editApps((apps) => {
      apps[appId] = { composeHashes: [...(apps[appId]?.composeHashes ?? []), composeHash], allowAnyDevice: true };
    });
    const core = {
      docker_socket: join(files.path, 'docker.sock'),
      simulator: { mock_attestation_seed: SEED.toString('hex') },
      provisioning: { app_id: appId },
      insecure_allow_external_trust_anchors: true,
      collateral_file: join(this.#template.directory, 'collateral.json'),
      root_ca: { tdx: join(this.#template.directory, DEVELOPMENT_ROOT_FILES.tdx) },
    };
    const [tokenFile, metricsPort] = [join(files.path, 'aws/token'), await sparePort()];
    const config = files.configFile({
      default: { core, log_level: 'trace' },
      external: { enabled: false },
      sockets: [{ address: '127.0.0.1', port: metricsPort, methods: ['metrics'] }],
      identity: { tokens: [{ audience, file: tokenFile }] },
    });
    const service = await this.#start(['agent', '--config', config], 'DEVELOPMENT PLATFORM');
    await expect.poll(() => readFileSync(tokenFile, 'utf8'), SOON).toMatch(/^ey/);
    return { ...service, appId, composeHash, socket: files.dstackSock, tokenFile, metricsPort };
  }

  revoke({ appId }: Guest): void {
    this.#editApps((apps) => delete apps[appId]);
  }

  #editApps(change: (apps: Record<string, { composeHashes: string[]; allowAnyDevice: true }>) => unknown): void {
    const policy = JSON.parse(readFileSync(this.policyFile, 'utf8'));
    change(policy.apps);
    writeFileSync(`${this.policyFile}.new`, JSON.stringify(policy));
    renameSync(`${this.policyFile}.new`, this.policyFile);
  }

  #start(args: readonly string[], ready: string): Promise<Service> {
    return startService([...DSTACK, ...args], ready, this.#env);
  }
}

export const urlOf = ({ port }: Replica): string => `https://localhost:${port}`;

/** Of the newest root. */
export const rootCaOf = ({ workspace }: Replica): string => readFileSync(join(workspace.keys, 'root-ca.crt'), 'utf8');
