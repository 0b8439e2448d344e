// Makes a set-up with the cloud guide of dstack-node 0.7.0, and with that release's own files and programs.
import { readFileSync } from 'node:fs';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { expect } from 'vitest';
import type { Cloud } from '../machine/cloud/cloud.ts';
import { REGISTRY } from '../machine/machine.ts';
import type { Terminal } from '../machine/terminal.ts';
import { blocksOf, examplesOf, patternOf } from '../page.ts';
import { Rounds } from './rounds.ts';

/** The folder of that release, which `npm test -- cloud` builds. */
const RELEASED = `build/releases/${readFileSync('test/vectors/releases/0.7.0/commit.txt', 'utf8').trim()}`;
const GUIDE = `${RELEASED}/docs/guides/cloud.md`;
/** That guide refuses its own first KMS on `dstack-cloud-0.6.0`, so every such set-up has a later image. */
const OS_IMAGE = 'dstack-cloud-0.6.9';
const HOLDERS = ['security', 'operations', 'escrow'];

/** Words of a page, with what the reader puts in their place. */
type Own = Readonly<Record<string, string>>;

const replaced = (text: string, own: Own): string =>
  Object.entries(own).reduce((all, [word, value]) => all.replaceAll(word, value), text);

export class ReleasedOperator {
  readonly #cloud: Cloud;
  readonly #run: Terminal['run'];
  readonly #rounds: Rounds;

  /** @param run a terminal in the checkout. Afterwards it is in the folder of the set-up, and has that release's command. */
  constructor(cloud: Cloud, run: Terminal['run']) {
    this.#cloud = cloud;
    this.#run = run;
    this.#rounds = new Rounds(cloud, run);
  }

  /** @param edit a script for sed, with the reader's own choices in kms.toml */
  async setUp(edit: string): Promise<void> {
    await this.#prepareWorkstation();
    await this.#settleSettings(edit);
    await this.#follow("3. Settle the KMS's settings", '8. Create the applications');
    this.#cloud.google.point('kms-a', 'kms-1');
    this.#cloud.google.point('kms-b', 'kms-2');
    await this.#run(`dstack relay --allow kms-a.example.com:12001 --allow kms-b.example.com:12001 &>relay.log &
      until grep -qs . relay.log; do sleep 0.1; done`);
    await this.#follow('8. Create the applications', 'From here on');
  }

  /** Runs the commands between two headings, with a round for each that needs one, and writes the files that the page shows. */
  async #follow(from: string, to: string, words: Own = {}): Promise<void> {
    const own = { GENUINE: 'SIMULATED', ...words };
    for (const block of blocksOf(GUIDE, from, to)) {
      if (block.language !== 'console' && block.mark !== '')
        await this.#run(`cat >${block.mark} <<'END'\n${replaced(block.text, own)}END`);
      for (const { command, output } of block.mark === 'machine' ? examplesOf(block) : []) {
        const line = replaced(command, own);
        const printed = await (line.includes(' --safe ') ? this.#rounds.take(line).then(() => '') : this.#run(line));
        if (output !== '') expect(`${printed}\n`, command).toMatch(patternOf(replaced(output, own)));
      }
    }
  }

  async #prepareWorkstation(): Promise<void> {
    const [cloud, run] = [this.#cloud, this.#run];
    await run(`cd ${RELEASED} && export LAPTOP_DSTACK=$PWD/bin/dstack.mjs`);
    // The image that the guide's workload names.
    await run(`skopeo copy --quiet docker://${REGISTRY}/library/node:{26,24}-slim`);
    const services = { kms_urls: ['https://kms-a.example.com:12001', 'https://kms-b.example.com:12001'] };
    const settings = { image_search_paths: ['~/images'], gcp: { project: 'ours' }, services };
    cloud.write('.config/dstack-cloud/config.json', JSON.stringify(settings));
    await run(`dstack-cloud pull ${OS_IMAGE}`);
    const { PROJECT = '', ...variables } = cloud.variables;
    await this.#follow('1. Prepare the workstation', '2. Create the contracts', {
      '<address of the workstation>': cloud.laptop.address,
      '<project number>': PROJECT,
      '<hash of the OS image>': await run(`cat ~/images/${OS_IMAGE}/auth_hash.txt`),
      'dstack-cloud-0.6.0': OS_IMAGE,
      'sha256:<digest>': '$(skopeo inspect --format {{.Digest}} docker://registry.example.com/dstack-kms:1-lean)',
      ...Object.fromEntries([...'ABC'].map((name) => [`<API key of provider ${name}>`, `${variables[`${name}_KEY`]}`])),
    });
  }

  async #settleSettings(edit: string): Promise<void> {
    const [cloud, run] = [this.#cloud, this.#run];
    const { PROJECT = '', CHAIN_ID = '' } = cloud.variables;
    const contract = await cloud.chain.deployKms('epochs');
    const values: Record<string, string> = {
      8453: CHAIN_ID,
      '<project number>': PROJECT,
      '<domain>': 'example.com',
      '<address of DstackKms>': contract,
    };
    for (const name of HOLDERS) {
      const identity = await generateX25519Identity();
      cloud.write(`cloud/${name}.key`, `${identity}\n`);
      values[`<public key of ${name}>`] = await identityToRecipient(identity);
    }
    for (const name of 'ABC') {
      values[`<provider ${name}>`] = `${name.toLowerCase()}.example.com`;
      values[`<root CAs of provider ${name}>`] = await run(`cat $${name}_CA`);
    }
    cloud.write('cloud/kms.toml', replaced(cloud.read('cloud/kms.toml'), values));
    await run(`CONTRACT=${contract}; sed -i '${edit}' kms.toml`);
  }
}
