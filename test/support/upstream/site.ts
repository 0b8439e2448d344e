// What a test of the real programs begins with: our KMS, the vendors' services, and the terminal of an application's owner.
import { execFile } from 'node:child_process';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { stringify } from 'smol-toml';
import { DSTACK } from '../kms-process.ts';
import type { Replica } from '../kms/replica.ts';
import type { Platform } from './guest.ts';
import { type Deployment, Machine } from './machine.ts';
import { OS_IMAGE_HASH } from './os-image.ts';
import { startOurKms } from './our-kms.ts';
import { newDirectory, writeFiles } from './programs.ts';
import { type CollateralUrls, serveVendors } from './vendors.ts';

export const APP_ID = 'a9'.repeat(20);
export const SECRETS = { TOKEN: 'correct horse' } as const;

export const WITH_MIGRATION = { manifest_version: '3', requirements: { unsafe_allow_disk_migration: true } } as const;

export interface Version {
  /** Versions differ by it. */
  readonly name?: string;
  /** Members that the owner adds to app-compose.json by hand. */
  readonly more?: object;
  /** Further options of `dstack policy allow`. */
  readonly options?: readonly string[];
}

export class Site {
  readonly kms: Replica;
  readonly vendors: CollateralUrls;
  readonly directory = newDirectory('owner');

  private constructor(kms: Replica, vendors: CollateralUrls) {
    this.kms = kms;
    this.vendors = vendors;
  }

  static async start(): Promise<Site> {
    return new Site(await startOurKms(), await serveVendors(Date.now() / 1000));
  }

  /** Rejects with the exit status as `code` unless the command succeeds. @returns its standard output */
  async dstack(...args: readonly string[]): Promise<string> {
    const [node = '', ...command] = DSTACK;
    return (await promisify(execFile)(node, [...command, ...args], { cwd: this.directory })).stdout;
  }

  /** `dstack policy` on the KMS's file. */
  policy(...args: readonly string[]): Promise<string> {
    return this.dstack('policy', ...args, '--policy', this.kms.workspace.policyFile);
  }

  /** Writes a version of the application that pins the newest root with `dstack init`, and allows it. */
  async allow(platform: Platform, { name = 'first', more, options = [] }: Version = {}): Promise<Deployment> {
    const web = { image: `nginx@sha256:${'11'.repeat(32)}`, command: [name], environment: Object.keys(SECRETS) };
    writeFiles(this.directory, {
      'docker-compose.yaml': JSON.stringify({ services: { web } }),
      'dstack-app.toml': stringify({ production: { platforms: [platform] } }),
    });
    const pin = (await this.kms.newest()).ca_pubkey;
    rmSync(join(this.directory, 'app-compose.json'), { force: true });
    await this.dstack('init', '--force', '--root-ca', pin, '--os-image', OS_IMAGE_HASH, '--app-id', APP_ID);
    if (more !== undefined) {
      const edited = { ...(JSON.parse(this.#read('app-compose.json')) as object), ...more };
      writeFiles(this.directory, { 'app-compose.json': JSON.stringify(edited) });
    }
    await this.policy('allow', 'app-compose.json', '--app-id', APP_ID, '--platform', platform, ...options);
    return { compose_file: this.#read('app-compose.json'), app_id: APP_ID };
  }

  /** Seals `SECRETS` for the version that was allowed last. @returns the file, hex */
  async seal(): Promise<string> {
    writeFiles(this.directory, { '.env': `TOKEN='${SECRETS.TOKEN}'\n` });
    await this.dstack('env', 'seal', '--kms-url', this.kms.url, '--app-id', APP_ID);
    return Buffer.from(this.#read('.sealed-env')).toString('hex');
  }

  /** Takes the steps of docs/reference/rotation-by-hand.md that create and register root epoch 1. */
  async registerNextRoot(...options: readonly string[]): Promise<void> {
    const config = ['--config', this.kms.writeConfig()];
    const root = await this.dstack('kms', 'epochs', 'create', ...config, '--json', ...options);
    writeFiles(this.directory, { 'root-1.json': root });
    await this.policy('register-root', 'root-1.json', '--root-epoch', '1', ...config);
  }

  /** Creates a machine, and leaves it stopped. */
  deploy(platform: Platform, deployment: Deployment, kmsUrl = this.kms.url): Promise<Machine> {
    return new Machine(platform, kmsUrl, this.vendors).create(deployment);
  }

  /** Raises the app epoch by an edit of the policy file, which no command checks. */
  setAppEpoch(epoch: number): void {
    this.kms.setAppEpoch({ appId: Buffer.from(APP_ID, 'hex'), composeHash: Buffer.alloc(0) }, epoch);
  }

  #read(name: string): string {
    return readFileSync(join(this.directory, name), 'utf8');
  }
}
