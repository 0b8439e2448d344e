// A set-up of dstack-node 0.7.0, made with its own guide, command, agent and KMS, and upgraded by the changelog.
import { stringify as toToml } from 'smol-toml';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { VersionRow } from '../../src/cli/fleet/apps/report.ts';
import { versionName } from '../../src/cli/fleet/apps/version-name.ts';
import { People } from '../support/cloud-guide/people.ts';
import { Cloud } from '../support/machine/cloud/cloud.ts';
import { CHECKOUT } from '../support/machine/laptop.ts';
import { REGISTRY } from '../support/machine/machine.ts';
import type { Terminal } from '../support/machine/terminal.ts';
import { VENDOR_SETTINGS } from '../support/machine/vendors.ts';
import { blocksOf, examplesOf, patternOf } from '../support/page.ts';
import { ReleasedOperator } from '../support/released-cloud-guide/operator.ts';

const [TAKE_OVER, ENCLAVES, REPLACE] = ['Take the folder over', 'Upgrade the enclaves', 'Replace the machines'];
/** The guide of dstack-node 0.7 offered this choice. */
const WEAKER_CHECK =
  's/^\\[core\\]/&\\nenforce_self_authorization = false/; s/^accept = \\[/&"no-self-authorization",/';
const A_KEY = { key: expect.stringMatching(/^[0-9a-f]{64}$/) };

const allowedNames = (versions: readonly VersionRow[]): string[] =>
  versions.filter(({ state }) => state === 'allowed').map((row) => versionName(row.name, row));

describe('a cloud set-up of dstack-node 0.7', () => {
  let cloud: Cloud;
  let run: Terminal['run'];
  let people: People;
  let keys: unknown[];
  beforeAll(async () => {
    cloud = await Cloud.start();
    ({ run } = await cloud.terminal(CHECKOUT));
    people = new People(cloud, run);
  });
  afterAll(() => cloud.stop());

  /** What the two applications get after a fresh boot. */
  const presentKeys = (): Promise<unknown[]> => Promise.all([cloud.keyOf('web'), cloud.keyOf('signer')]);
  const examples = (from: string, to: string) => blocksOf('CHANGELOG.md', from, to).flatMap(examplesOf);
  const status = async () => JSON.parse(await run('dstack fleet status --json 2>/dev/null || true'));

  async function follow(from: string, to: string, own: Record<string, string> = {}): Promise<string> {
    let all = '';
    for (const example of examples(from, to)) {
      const command = example.command.replace(/\S+$/, (word) => own[word] ?? word);
      all += await (command.startsWith('dstack fleet') ? people.finish(command) : run(command));
    }
    return all;
  }

  function edit(file: string, from: string | RegExp, to: string): void {
    const before = cloud.read(`cloud/${file}`);
    expect(before).toMatch(from);
    cloud.write(`cloud/${file}`, before.replace(from, to));
  }

  async function expectBackupOfFirstRoot(file: string): Promise<void> {
    const check = `dstack kms verify-backup ${file} --expected-root $(jq -r .k256_pubkey root-0.json)`;
    expect(await run(`${check} --identity security.key`)).toContain('The backup is intact');
  }

  it('gives both applications their keys', async () => {
    await new ReleasedOperator(cloud, run).setUp(WEAKER_CHECK);
    expect(await run('dstack --version && admin kms-1 dstack kms status')).toMatch(/^\D*0\.7\.0[^]*0\.7\.0/);
    keys = await presentKeys();
    expect(keys).toEqual([A_KEY, A_KEY]);
    expect(keys[0]).not.toEqual(keys[1]);
  });

  it('is taken over with the same machines, files and keys', async () => {
    await run(`unset LAPTOP_DSTACK; CLONE=${CHECKOUT}`);
    await run('find . -type f ! -name relay.log -exec sha256sum {} + >~/old-files');
    await cloud.useTool('upstream');
    const instances = cloud.google.instances.all();
    const [first, second] = examples(TAKE_OVER, ENCLAVES).map(({ command, output }) => async (): Promise<string> => {
      const { status: exit, text } = await people.once(command);
      expect(`${text}\n`).toMatch(patternOf(output));
      expect(exit, text).toBe(4);
      return text;
    });
    expect(await first?.()).toMatch(/insecure_skip_self_authorization[^]*set gcp\.allow_from/);
    edit('fleet.toml', 'insecure_skip_self_authorization = true\n', '');
    edit('fleet.toml', 'allow_from = []', `allow_from = ["${cloud.laptop.address}"]`);
    // All that differs from production.
    edit('fleet.toml', /$/, `\n${toToml({ settings: { core: { attestation: VENDOR_SETTINGS } } })}`);
    const printed = await second?.();
    expect(printed).toContain('Add new replicas');
    expect(printed).not.toMatch(/Deploying|Waiting for the signers/);
    expect(cloud.read('cloud/fleet.toml')).toContain(`address = "${cloud.chain.governance.timelock}"\ndelay = "48h"`);

    expect(cloud.google.instances.all().map((one) => instances.indexOf(one))).toEqual([0, 1, 2]);
    await run('sha256sum --check --quiet ~/old-files');
    expect(await presentKeys()).toEqual(keys);
  });

  it('has a status with named versions, and makes a backup', async () => {
    await people.finish('dstack fleet backup');
    await expectBackupOfFirstRoot('backups/*/backup.json');
    const { replicas, versions, findings } = await status();
    expect(replicas).toMatchObject(
      ['kms-1', 'kms-2'].map((name) => ({ name, state: 'serving', release: expect.stringContaining('0.7.0') })),
    );
    expect(versions).toMatchObject(['signer', 'web'].map((name) => ({ name, state: 'allowed' })));
    // The contracts of that guide let an application run on every platform.
    const anywhere = { code: 'WARNING', text: expect.stringContaining('on every platform') };
    expect(findings).toMatchObject([{ code: 'OUTDATED' }, { code: 'OUTDATED' }, anywhere, anywhere]);
  });

  it('upgrades the enclave under the old machines, and revokes its old version', async () => {
    const [oldSigner = ''] = allowedNames((await status()).versions);
    await follow(ENCLAVES, REPLACE, { 'signer@1': oldSigner });
    expect(await presentKeys()).toEqual(keys);
    const { versions } = await status();
    expect(versions.filter(({ name }: { name: string }) => name === 'signer')).toMatchObject([{ state: 'allowed' }]);
    expect(allowedNames(versions)).not.toContain(oldSigner);
  });

  it('gives the same keys from new machines, and a backup of the same root', async () => {
    const image = 'registry.example.com/dstack-kms';
    const archive = 'oci-archive:$CLONE/build/dstack-kms-lean.tar';
    await run(`skopeo copy --quiet --preserve-digests ${archive} docker://${image}:1`);
    const digest = await run(`skopeo inspect --format {{.Digest}} docker://${image}:1`);
    await cloud.unpackImage('dstack-0.6.9');
    await run('mv ~/dstack-0.6.9 .');
    edit('fleet.toml', 'name = "kms-1"', 'name = "kms-3"');
    edit('fleet.toml', 'name = "kms-2"', 'name = "kms-4"');
    expect((await people.once('dstack fleet apply')).text).toContain('which is from before dstack-node 0.8');
    edit('fleet.toml', /^image = .*\nos_image = .*/m, `image = "${image}@${digest}"\nos_image = "dstack-0.6.9"`);
    const delays = people.delays;
    const printed = await follow(REPLACE, 'Fleets');
    expect(printed).toContain('kms-1 does not check that the policy allows it');
    expect(printed).not.toContain('only with a proof');
    expect(people.delays - delays).toBe(2);
    expect(cloud.google.instances.all().map(({ name }) => name)).toEqual(['kms-3', 'kms-4', 'web']);
    const upgraded = { release: expect.stringContaining('0.9.0') };
    expect((await status()).replicas).toMatchObject([upgraded, upgraded]);
    expect(await presentKeys()).toEqual(keys);
    await expectBackupOfFirstRoot('backup-0.json');
    await expectBackupOfFirstRoot('$(ls backups/*/backup.json | tail -n 1)');
  });

  it('rotates the root, and moves both applications to it', async () => {
    const earlier = allowedNames((await status()).versions);
    await people.finish('dstack fleet rotate', /Then run `dstack fleet rotate --activate`/);
    const digest = await run(`skopeo inspect --format {{.Digest}} docker://${REGISTRY}/library/node:26-slim`);
    edit('web/docker-compose.yaml', 'node:24-slim', `node:26-slim@${digest}`);
    const [, build, pack, , restart] = examples(ENCLAVES, REPLACE).map(({ command }) => command);
    await run(`${build} && ${pack}`);
    await people.finish('dstack fleet allow web signer --fresh-disk', /allows web@\w+, signer@\w+/);
    const printed = await people.finish('dstack fleet rotate --activate');
    await run(`${/^ +(DSTACK_CLOUD_CONFIG=.* deploy)$/m.exec(printed)?.[1]} --delete && ${restart}`);
    const rotated = await presentKeys();
    expect(rotated).toEqual([A_KEY, A_KEY]);
    for (const key of keys) expect(rotated).not.toContainEqual(key);
    await people.finish(`dstack fleet revoke ${earlier.join(' ')}`);
    expect(await run('dstack fleet status')).toContain('No problem was found.');
  });
});
