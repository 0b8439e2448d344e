// The reader of docs/guides/cloud.md and its sequels. It runs their commands, and does what their prose asks for.
import { readFileSync } from 'node:fs';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { expect } from 'vitest';
import type { ContractGeneration } from '../../../src/cli/dev/chain/development-chain.js';
import { agentDigest } from '../machine/agent-service.js';
import { Cloud } from '../machine/cloud/cloud.js';
import { CHECKOUT } from '../machine/laptop.js';
import type { OsImageName } from '../machine/os-images.js';
import type { Terminal } from '../machine/terminal.js';
import { VENDOR_OPTIONS } from '../machine/vendors.js';
import { blocksOf, examplesOf, patternOf } from '../page.js';
import { Rounds } from './rounds.js';

export const SET_UP = 'docs/guides/cloud.md';
export const OPERATIONS = 'docs/guides/cloud-operations.md';
export const RECOVERY = 'docs/guides/cloud-recovery.md';

/** The folder of dstack-node 0.7.0, which `npm test -- cloud` builds. */
export const RELEASED = `build/releases/${readFileSync('test/vectors/releases/0.7.0/commit.txt', 'utf8').trim()}`;

export const A_KEY = { key: expect.stringMatching(/^[0-9a-f]{64}$/) };
const GUIDE_IMAGE = 'dstack-cloud-0.6.0';
const HOLDERS = ['security', 'operations', 'escrow'];

/** Words of a page, with what the reader puts in their place. */
type Own = Readonly<Record<string, string>>;

interface Choices {
  /** The folder of the release whose guide, files and programs make the set-up; by default this checkout. */
  readonly release?: string;
  /** In place of the OS image that the guide names. */
  readonly image?: OsImageName;
}

export class Operator {
  readonly cloud: Cloud;
  readonly run: Terminal['run'];
  readonly rounds: Rounds;
  readonly #guide: string;
  readonly #image: OsImageName;
  /** The digest of the agent's image, once step 1 has printed it. */
  #published: Own = {};

  private constructor(cloud: Cloud, { run }: Terminal, { release = '.', image = GUIDE_IMAGE }: Choices) {
    this.#guide = `${release}/${SET_UP}`;
    this.#image = image;
    this.cloud = cloud;
    this.run = run;
    this.rounds = new Rounds(cloud, run);
  }

  static async start(choices: Choices = {}): Promise<Operator> {
    const cloud = await Cloud.start();
    const terminal = await cloud.terminal(CHECKOUT);
    if (choices.release !== undefined)
      await terminal.run(`cd ${choices.release} && export LAPTOP_DSTACK=$PWD/bin/dstack.mjs`);
    return new Operator(cloud, terminal, choices);
  }

  /** The commands of a page from one heading up to another, or to its end. */
  commands(page: string, from: string, to?: string): readonly string[] {
    const blocks = blocksOf(page, from, to).filter(({ mark }) => mark === 'machine');
    return blocks.flatMap(examplesOf).map(({ command }) => command);
  }

  /** Runs those commands, with a round for each that needs one, and writes the files that the page shows. */
  async follow(page: string, from: string, to?: string, own: Own = {}): Promise<void> {
    const replaced = (text: string): string =>
      Object.entries({ GENUINE: 'SIMULATED', ...this.#published, ...own }).reduce(
        (all, [word, value]) => all.replaceAll(word, value),
        text,
      );
    const blocks = blocksOf(page, from, to);
    expect(blocks.map(({ mark }) => mark)).toContain('machine');
    for (const block of blocks) {
      if (block.language !== 'console' && block.mark !== '')
        await this.run(`cat >${replaced(block.mark)} <<'END'\n${replaced(block.text)}END`);
      if (block.mark !== 'machine') continue;
      for (const { command, output } of examplesOf(block)) {
        const printed = await this.#do(replaced(command));
        if (output !== '') expect(`${printed}\n`, command).toMatch(patternOf(replaced(output)));
      }
    }
  }

  async #do(command: string): Promise<string> {
    if (command.includes(' --safe ')) return this.rounds.take(command).then(() => '');
    if (!command.startsWith('dstack kms restore')) return this.run(command);
    // Two holders send their shares.
    const first = await this.run(`${command} ${VENDOR_OPTIONS} 2>/dev/null; [ $? = 1 ]`);
    await this.run(`${command.replace('security.key', 'escrow.key')} ${VENDOR_OPTIONS}`);
    return first;
  }

  /** Steps 1 to 3 of the set-up. @param edit a script for sed, with the reader's own choices in kms.toml */
  async prepare(generation: ContractGeneration, edit = ''): Promise<void> {
    const { cloud, run } = this;
    const services = { kms_urls: ['https://kms-a.example.com:12001', 'https://kms-b.example.com:12001'] };
    const settings = { image_search_paths: ['~/images'], gcp: { project: 'ours' }, services };
    cloud.write('.config/dstack-cloud/config.json', JSON.stringify(settings));
    await run(`dstack-cloud pull ${this.#image}`);
    const { PROJECT = '', CHAIN_ID = '', ...variables } = cloud.variables;
    await this.follow(this.#guide, '1. Prepare the workstation', '2. Create the contracts', {
      '<address of the workstation>': cloud.laptop.address,
      '<project number>': PROJECT,
      '<hash of the OS image>': await run(`cat ~/images/${this.#image}/auth_hash.txt`),
      [GUIDE_IMAGE]: this.#image,
      'sha256:<digest>': '$(skopeo inspect --format {{.Digest}} docker://registry.example.com/dstack-kms:1-lean)',
      ...Object.fromEntries([...'ABC'].map((name) => [`<API key of provider ${name}>`, `${variables[`${name}_KEY`]}`])),
    });

    // The guide of dstack-node 0.7.0 has no such image.
    if (this.#guide === `./${SET_UP}`)
      this.#published = { "sha256:<digest of the agent's image>": await agentDigest(cloud.laptop) };

    const values: Record<string, string> = { '<project number>': PROJECT, '<domain>': 'example.com', 8453: CHAIN_ID };
    for (const name of HOLDERS) {
      const identity = await generateX25519Identity();
      cloud.write(`cloud/${name}.key`, `${identity}\n`);
      values[`<public key of ${name}>`] = await identityToRecipient(identity);
    }
    for (const name of 'ABC') {
      values[`<provider ${name}>`] = `${name.toLowerCase()}.example.com`;
      values[`<root CAs of provider ${name}>`] = await run(`cat $${name}_CA`);
    }
    this.editSettings(values);
    await run(`sed -i '${edit}' kms.toml`);
    await this.useNewContract(generation);
    await this.follow(this.#guide, "3. Settle the KMS's settings", '4. Give the contract to the signers');
  }

  /** The whole set-up. @returns the keys of the two applications */
  async setUp(generation: ContractGeneration, edit?: string): Promise<{ web: unknown; signer: unknown }> {
    await this.prepare(generation, edit);
    await this.follow(this.#guide, '4. Give the contract to the signers', '8. Create the applications');
    this.serveFrom('kms-1', 'kms-2');
    await this.run(`dstack relay --allow kms-a.example.com:12001 --allow kms-b.example.com:12001 &>relay.log &
      until grep -qs . relay.log; do sleep 0.1; done`);
    await this.follow(this.#guide, '8. Create the applications', 'From here on');
    const keys = await this.keys();
    expect(keys).toEqual({ web: A_KEY, signer: A_KEY });
    expect(keys.web).not.toEqual(keys.signer);
    return keys;
  }

  /** What the two applications get after a fresh boot. */
  async keys(): Promise<{ web: unknown; signer: unknown }> {
    const [web, signer] = await Promise.all([this.cloud.keyOf('web'), this.cloud.keyOf('signer')]);
    return { web, signer };
  }

  editSettings(values: Own): void {
    const before = this.cloud.read('cloud/kms.toml');
    for (const word of Object.keys(values)) expect(before).toContain(word);
    const after = Object.entries(values).reduce((text, [word, value]) => text.replaceAll(word, value), before);
    this.cloud.write('cloud/kms.toml', after);
  }

  /** Deploys a DstackKms as upstream's tools would, and names it in kms.toml. */
  async useNewContract(generation: ContractGeneration): Promise<void> {
    const contract = await this.cloud.chain.deployKms(generation);
    await this.run(`CONTRACT=${contract}; sed -i 's/^kms_contract = .*/kms_contract = "${contract}"/' kms.toml`);
  }

  async setReplicas(...names: string[]): Promise<void> {
    await this.run(`sed -i "s/^REPLICAS=.*/REPLICAS='${names.join(' ')}'/" settings.sh && . ./settings.sh`);
  }

  /** Points the two names that applications call at these machines. */
  serveFrom(a: string, b: string): void {
    this.cloud.google.point('kms-a', a);
    this.cloud.google.point('kms-b', b);
  }

  /** What `/ready` says of a machine. */
  readiness(name: string): Promise<string> {
    return this.run(`curl -sk -w ' %{http_code}' https://${name}.example.com:12001/ready || true`);
  }

  async untilReady(name: string, pattern: RegExp = / 200$/): Promise<void> {
    await expect.poll(() => this.readiness(name), { timeout: 90_000, interval: 1000 }).toMatch(pattern);
  }
}
