// A laptop, one project of Google Cloud, a chain and Nitro Enclaves, on which the guides run as they are written.
//
//   const cloud = await Cloud.start();  …  await cloud.stop();
//   Cloud.start({ tool, delaySeconds }) or later `cloud.useTool(tool)`; see `CloudOptions`
//   cloud.unpackImage(name)             puts an OS image's folder into the laptop's home, and returns its hash
//   cloud.bootOnStrangersHost(name)     { key } or { error } of an instance's application on a TDX host of its own
//   cloud.terminal(folder, own)         `follow(page, part)` and `run(command)`, with `cloud.variables` exported
//   cloud.read(path), cloud.write(…)    files of the laptop's home
//   cloud.keyOf(name)                   { key } or { error } of an instance or an enclave, after a fresh boot
//   cloud.logOf(name)                   of an instance's containers, or of an enclave
//   cloud.stealKeys(name, folder)       copies a KMS's key directory into the laptop's home
//   cloud.google                        pcr0, changeFirmware(), restart(name), moveToAnotherHost(name), stop(name),
//                                       start(name), delete(name), point(label, name), and instance(name) with
//                                       `bootError`, `placement` and `guest`.
//                                       What boots a machine returns its error, which is empty if it runs.
//   cloud.chain                         deployKms(generation), passDelay(), finalize(), changeCa(provider, ca),
//                                       forge(ca) with its sendAsOwner(…), endForgery(), `governance` and `node`
//
// The laptop has `dstack`, `cast`, `dstack-cloud`, `gcloud`, `gsutil`, `nitro-cli`, `safe-import <file>…`, `pass-delay`, and
// `simulate` for all of the above. Its `dstack` takes `--online` for the simulated vendors, and its `cast` takes `--ledger`
// for `WALLET`. An enclave is named after its file, as in `my-enclave` for my-enclave.eif.
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { execFileSync } from 'node:child_process';
import { tmpdir } from 'node:os';
import { dirname, join, posix } from 'node:path';
import { DEVELOPMENT_CHAIN_ID } from '../../../../src/cli/dev/chain/anvil.ts';
import type { ContractGeneration } from '../../../../src/cli/dev/chain/development-chain.ts';
import type { Hex } from '../../../../src/kms/policy/chain/abi.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../../../src/simulator/tpm/tpm-pki.ts';
import { USER } from '../enter.ts';
import { startFront } from '../front.ts';
import { CHECKOUT, startLaptop } from '../laptop.ts';
import { type Machine, REGISTRY, SITE_TLS } from '../machine.ts';
import { OS_IMAGES, type OsImageName } from '../os-images.ts';
import { openTerminal, type Terminal } from '../terminal.ts';
import { vendorFiles } from '../vendors.ts';
import { Chain, WALLET } from './chain.ts';
import { type Actions, serveControl } from './control.ts';
import { compileShim, Enclaves, type KeyResult } from './enclaves.ts';
import { runCommand, runProgram } from './gcloud/command-line.ts';
import { gcloudCommands } from './gcloud/commands.ts';
import { Google, imageFiles } from './google.ts';
import { caFile, laptopAdditions, type Tool, toolFile } from './laptop-files.ts';
import { phalaActions } from './phala.ts';
import { API_KEYS, rpcUrlOf } from './providers.ts';
import { CA_NAMES, PublicCas } from './public-cas.ts';
import { keyOnStrangersHost } from './stranger.ts';
import { TRUSTED_CAS } from './trust.ts';

/** What every reader of the guides puts in place of their words. */
const OWN = { '~/.local/lib/node_modules/dstack-node': CHECKOUT, GENUINE: 'SIMULATED' };

export interface CloudOptions {
  /** A folder of the test that becomes the user's home. policy.example.com serves its policy.json, and tokens.example.com its folder `published`. */
  readonly home?: string | undefined;
  /** With `phala`, the default, the instance X is X.example.com. With `upstream`, a name resolves only after `point`. */
  readonly tool?: Tool;
  /** The timelock's first delay. */
  readonly delaySeconds?: number;
}

export class Cloud {
  readonly laptop: Machine;
  readonly google: Google;
  readonly chain: Chain;
  readonly #enclaves: Enclaves;
  readonly #home: string;
  readonly #trust: Readonly<Record<string, string>>;
  readonly #stops: (() => void)[] = [];

  private constructor(laptop: Machine, home: string, trust: Readonly<Record<string, string>>, chain: Chain) {
    this.laptop = laptop;
    this.google = new Google(trust);
    this.#trust = trust;
    this.chain = chain;
    this.#enclaves = new Enclaves(laptop);
    this.#home = home;
  }

  static async start(options: CloudOptions = {}): Promise<Cloud> {
    const { home = mkdtempSync(join(tmpdir(), 'home-')), tool = 'phala', delaySeconds } = options;
    const cas = new PublicCas();
    const trusted = [readFileSync(SITE_TLS.ca, 'utf8'), ...CA_NAMES.map((ca) => cas.rootPem(ca))].join('');
    const trust = { ...vendorFiles(), [TRUSTED_CAS]: trusted, '/etc/ssl/certs/ca-certificates.crt': trusted };
    const { files, mounts } = laptopAdditions(cas, vsockFolder());
    const [laptop, chain] = await Promise.all([
      startLaptop('laptop', home, { mounts, files: { ...files, ...trust } }),
      Chain.start(cas, delaySeconds),
    ]);
    const cloud = new Cloud(laptop, home, trust, chain);
    cloud.#stops.push(
      await serveControl(cloud.#actions()),
      await startFront({
        guestOf: () => undefined,
        policyFile: join(home, 'policy.json'),
        issuerFolder: join(home, 'published'),
      }),
    );
    await cloud.useTool(tool);
    // The base that deploy/nitro names.
    await laptop.run(`skopeo copy --quiet docker://${REGISTRY}/library/debian:{13,12}-slim`);
    return cloud;
  }

  async stop(): Promise<void> {
    for (const stop of this.#stops) stop();
    await this.google.deleteAll();
    await this.chain.stop();
    await this.laptop.stop();
  }

  /** Instances that exist keep their names, and take them along when they are deleted. */
  async useTool(tool: Tool): Promise<void> {
    await this.laptop.run(`ln -sf ${toolFile(tool)} /usr/local/bin/dstack-cloud`, 'root');
    await this.google.names.keepByHand(tool === 'upstream');
  }

  /** @returns the OS image hash */
  async unpackImage(name: string): Promise<string> {
    for (const [file, base64] of Object.entries(imageFiles(name)))
      this.write(`${name}/${file}`, Buffer.from(base64, 'base64'));
    return OS_IMAGES[name as OsImageName].hash;
  }

  bootOnStrangersHost(name: string, path = 'my-api-key'): Promise<KeyResult> {
    return keyOnStrangersHost(this.google.instance(name), this.#trust, path);
  }

  /** What a reader has before the first step. */
  get variables(): Readonly<Record<string, string>> {
    return {
      CLONE: CHECKOUT,
      PROJECT: String(DEVELOPMENT_GCP_PROJECT),
      CHAIN_ID: String(DEVELOPMENT_CHAIN_ID),
      RPC: rpcUrlOf('a'),
      WALLET: WALLET.address,
      SAFE: this.chain.governance.safe,
      TIMELOCK: this.chain.governance.timelock,
      ...Object.fromEntries(Object.entries(API_KEYS).map(([name, key]) => [`${name.toUpperCase()}_KEY`, key])),
      ...Object.fromEntries(CA_NAMES.map((ca) => [`${ca.toUpperCase()}_CA`, caFile(ca)])),
      NODE_EXTRA_CA_CERTS: TRUSTED_CAS,
    };
  }

  /** @param own more words of the pages, with what this reader puts in their place */
  terminal(folder = '~', own: Readonly<Record<string, string>> = {}): Promise<Terminal> {
    const variables = Object.entries(this.variables).map(([name, value]) => `${name}=${value}`);
    return openTerminal(this.laptop, folder, { own: { ...OWN, ...own }, variables: variables.join(' ') });
  }

  read(path: string): string {
    return readFileSync(this.#inHome(path), 'utf8');
  }

  write(path: string, content: string | Uint8Array): void {
    const file = this.#inHome(path);
    const created = mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, content);
    giveToUser(created ?? file);
  }

  async keyOf(name: string, path = 'my-api-key'): Promise<KeyResult> {
    if (this.#enclaves.has(name)) return this.#enclaves.keyOf(name, path);
    const instance = this.google.instance(name);
    await instance.turnOff('powerOff');
    const error = await this.google.start(name);
    return error === '' ? { key: await instance.getKey(path) } : { error };
  }

  logOf(name: string): Promise<string> {
    return this.#enclaves.has(name) ? this.#enclaves.log(name) : this.google.instance(name).log();
  }

  async stealKeys(name: string, folder: string): Promise<void> {
    await this.google.instance(name).copyKeys(this.#inHome(folder));
    giveToUser(this.#inHome(folder));
  }

  /** @param path as the laptop's user names it at home */
  #inHome(path: string): string {
    const relative = posix.relative(USER.home, posix.resolve(USER.home, path));
    if (relative.split('/')[0] === '..') throw new Error(`${path} is outside ${USER.home}`);
    return join(this.#home, relative);
  }

  #actions(): Actions {
    const { google, chain } = this;
    const commands = gcloudCommands(google, this.laptop);
    return {
      ...phalaActions(google),
      gcloud: (...words: string[]) => runCommand(commands, words),
      runGcloud: (words: string[], env: Record<string, string>) => runProgram(commands, words, env),
      upload: (url: string, base64: string) => google.storage.upload(url, Buffer.from(base64, 'base64')),
      useTool: this.useTool.bind(this),
      unpackImage: this.unpackImage.bind(this),
      bootOnStrangersHost: this.bootOnStrangersHost.bind(this),
      download: imageFiles,
      describe: google.describe.bind(google),
      start: google.start.bind(google),
      stop: google.stop.bind(google),
      restart: google.restart.bind(google),
      delete: google.delete.bind(google),
      console: (name: string) => google.instance(name).console(),
      moveToAnotherHost: google.moveToAnotherHost.bind(google),
      point: google.point.bind(google),
      changeFirmware: () => google.changeFirmware(),
      pcr0: () => google.pcr0,
      deployKms: (generation: ContractGeneration) => chain.deployKms(generation),
      safeImport: async (...files: string[]) => {
        for (const file of files) await chain.governance.importFile(this.laptop.path(file));
      },
      passDelay: () => chain.passDelay(),
      finalize: () => chain.finalize(),
      changeCa: chain.changeCa.bind(chain),
      forge: async (...args: Parameters<Chain['forge']>) => void (await chain.forge(...args)),
      forgeCall: (to: Hex, signature: string, ...values: string[]) =>
        chain.forged.sendAsOwner(to, signature, ...values.map(abiValue)),
      endForgery: () => chain.endForgery(),
      runEnclave: this.#enclaves.run.bind(this.#enclaves),
      describeEnclaves: () => this.#enclaves.describe(),
      terminateEnclave: this.#enclaves.terminate.bind(this.#enclaves),
      keyOf: this.keyOf.bind(this),
      logOf: this.logOf.bind(this),
      stealKeys: this.stealKeys.bind(this),
    };
  }
}

function abiValue(word: string): string | bigint | boolean {
  if (word === 'true' || word === 'false') return word === 'true';
  return /^\d+$/.test(word) ? BigInt(word) : word;
}

function giveToUser(path: string): void {
  execFileSync('chown', ['-R', `${USER.id}:${USER.id}`, path]);
}

function vsockFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'vsock-'));
  compileShim(folder);
  mkdirSync(join(folder, 'sockets'));
  chownSync(join(folder, 'sockets'), USER.id, USER.id);
  chmodSync(folder, 0o755);
  return folder;
}
