// The reader of docs/guides/cloud.md. It runs the page's commands, and does what its prose asks for.
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { stringify as toToml } from 'smol-toml';
import { expect } from 'vitest';
import { CANCEL, idOf } from '../../../src/cli/chain/timelock.ts';
import { shortHash } from '../../../src/cli/fleet/apps/version-name.ts';
import { readApps } from '../../../src/cli/fleet/folder/apps.ts';
import { readChanges } from '../../../src/cli/fleet/folder/changes.ts';
import { proposalOf } from '../../../src/cli/fleet/policy/chain-fates.ts';
import { contractFunction } from '../../../src/kms/policy/chain/abi.ts';
import { USER } from '../machine/enter.ts';
import { publishAgentService, agentDigest } from '../machine/agent-service.ts';
import { Cloud } from '../machine/cloud/cloud.ts';
import { CHECKOUT } from '../machine/laptop.ts';
import { REGISTRY } from '../machine/machine.ts';
import type { Terminal } from '../machine/terminal.ts';
import { VENDOR_SETTINGS } from '../machine/vendors.ts';
import { type Block, blocksOf, examplesOf, patternOf } from '../page.ts';
import { People } from './people.ts';

export const GUIDE = 'docs/guides/cloud.md';
export const HOLDERS = ['security', 'operations', 'escrow'];
export const A_KEY = { key: expect.stringMatching(/^[0-9a-f]{64}$/) };

export class Operator {
  readonly cloud: Cloud;
  readonly run: Terminal['run'];
  readonly people: People;
  /** Words of the page, with what the reader puts in their place. */
  readonly #own: Record<string, string> = { GENUINE: 'SIMULATED' };
  #firstReplica = 1;

  private constructor(cloud: Cloud, { run }: Terminal) {
    this.cloud = cloud;
    this.run = run;
    this.people = new People(cloud, run);
  }

  static async start(): Promise<Operator> {
    const cloud = await Cloud.start({ tool: 'upstream', delaySeconds: 0 });
    return new Operator(cloud, await cloud.terminal(CHECKOUT));
  }

  replaced(text: string): string {
    return Object.entries(this.#own).reduce((all, [word, value]) => all.replaceAll(word, value), text);
  }

  /** The first block in that language below a heading. */
  excerpt(heading: string, language: string): string {
    return this.replaced(String(blocksOf(GUIDE, heading).find((block) => block.language === language)?.text));
  }

  /** Runs the commands from one heading up to another, and writes the files that the page shows. Returns all output. */
  async follow(from: string, to: string): Promise<string> {
    let all = '';
    for (const block of blocksOf(GUIDE, from, to)) all += await this.#take(block);
    return all;
  }

  async #take(block: Block): Promise<string> {
    const { language, mark, text } = block;
    if (language !== 'console' && mark !== '') this.cloud.write(`cloud/${mark}`, this.replaced(text));
    let all = '';
    for (const { command: shown, output } of mark === 'machine' ? examplesOf(block) : []) {
      const command = shown
        .replaceAll('<hash>', String(this.versions.at(-1)))
        .replaceAll('<old hash>', String(this.versions.at(-2)));
      const printed = await (command.startsWith('dstack fleet') ? this.people.finish(command) : this.run(command));
      if (output !== '') expect(`${printed}\n`, command).toMatch(patternOf(this.replaced(output)));
      if (/ deploy\b/.test(command)) this.cloud.google.point('web', 'web');
      all += `${printed}\n`;
    }
    return all;
  }

  /** Everything before the first fleet command. */
  async prepare(): Promise<void> {
    const { cloud, run } = this;
    await this.follow('Prepare the workstation', 'Create the contracts');
    const digest = await run('skopeo inspect --format {{.Digest}} oci-archive:build/dstack-kms-lean.tar');
    await cloud.unpackImage('dstack-0.6.9');
    const contract = await cloud.chain.deployKms('epochs');
    await run(`mkdir -m 700 ~/cloud && cd ~/cloud && mv ~/dstack-0.6.9 . && CONTRACT=${contract}`);
    await publishAgentService(cloud.laptop);
    Object.assign(this.#own, {
      '<id of the project>': 'ours',
      '<address of the workstation>': cloud.laptop.address,
      '<address of the timelock>': cloud.chain.governance.timelock,
      '<address of DstackKms>': contract,
      'chain_id = 8453': `chain_id = ${cloud.variables['CHAIN_ID']}`,
      'sha256:<digest>': digest,
      'sha256:<digest of the agent>': await agentDigest(cloud.laptop),
      'sha256:<digest of node>': await run(
        `skopeo inspect --format {{.Digest}} docker://${REGISTRY}/library/node:26-slim`,
      ),
    });
    for (const name of HOLDERS) {
      const identity = await generateX25519Identity();
      cloud.write(`${name}.key`, `${identity}\n`);
      this.#own[`<public key of ${name}>`] = await identityToRecipient(identity);
    }
    await this.follow('Create the contracts', 'Set the fleet up');
    // All that differs from production. A rotation waits for a fifth of the certificates' lifetime.
    this.edit('fleet.toml', 'identity.issuer', 'identity.svid_lifetime = 120\nidentity.issuer');
    this.append('fleet.toml', toToml({ settings: { core: { attestation: VENDOR_SETTINGS } } }));
  }

  edit(file: string, from: string | RegExp, to: string): void {
    const before = this.cloud.read(`cloud/${file}`);
    expect(before).toMatch(from);
    this.cloud.write(`cloud/${file}`, before.replace(from, to));
  }

  append(file: string, text: string): void {
    this.edit(file, /$/, `\n${text}`);
  }

  /** The hashes of the workload's versions as their names have them, the oldest first. */
  get versions(): string[] {
    const web = readApps({ directory: this.cloud.laptop.path(`${USER.home}/cloud`) }).get('web');
    return (web?.versions ?? []).map(({ composeHash }) => shortHash(composeHash));
  }

  get replicas(): readonly [string, string] {
    return [`kms-${this.#firstReplica}`, `kms-${this.#firstReplica + 1}`];
  }

  /** Replaces the two replicas by those with the next two numbers. */
  replaceReplicas(): void {
    const before = this.replicas;
    this.#firstReplica += 2;
    for (const [at, name] of before.entries()) this.edit('fleet.toml', `"${name}"`, `"${this.replicas[at]}"`);
  }

  /** Has the signers cancel the newest change. */
  async cancelChange(): Promise<void> {
    const { laptop, chain } = this.cloud;
    const newest = readChanges({ directory: laptop.path(`${USER.home}/cloud`) }).slice(-1);
    const data = newest.map((one) => contractFunction(CANCEL)(idOf(proposalOf(one))).data);
    await chain.governance.send(data.map((one) => ({ to: chain.governance.timelock, data: one })));
    await chain.finalize();
  }

  /** Runs the deployment that a command has printed, over the machine of the version before. Returns its version. */
  async deploy(printed: string): Promise<string> {
    const [, command, version] = /^ +(DSTACK_CLOUD_CONFIG=.*\/(\w+) deploy)$/m.exec(printed) ?? [];
    await this.run(`${command} --delete`);
    this.cloud.google.point('web', 'web');
    return String(version);
  }

  /** Boots a version of the workload beside the running one. Returns the error of that boot. */
  async bootErrorOf(version: string): Promise<string> {
    const folder = `apps/web/${version}`;
    await this.run(`rm -rf other && cp -r ${folder} other && jq '.gcp_config.instance_name = "other"' ${folder}/app.json >other/app.json &&
      DSTACK_CLOUD_CONFIG=${folder}/dstack-cloud.json dstack-cloud -C other deploy --delete`);
    const { bootError } = this.cloud.google.instance('other');
    await this.cloud.google.delete('other');
    return bootError;
  }

  /** Returns what a job prints, and checks how many of the timelock's delays it takes. */
  async within(delays: number, job: () => Promise<string>): Promise<string> {
    const before = this.people.delays;
    const printed = await job();
    expect(this.people.delays - before, printed).toBe(delays);
    return printed;
  }

  async untilReady(name: string, pattern: RegExp = / 200$/): Promise<void> {
    const ask = () => this.run(`curl -sk -w ' %{http_code}' https://${name}.example.com:12001/ready || true`);
    await expect.poll(ask, { timeout: 90_000, interval: 1000 }).toMatch(pattern);
  }
}
