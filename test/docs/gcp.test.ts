// The remedies of the page that need no machines.
import { readFileSync, rmSync } from 'node:fs';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { parse as parseToml } from 'smol-toml';
import { beforeEach, describe, expect, it } from 'vitest';
import { parse as parseYaml } from 'yaml';
import type { EvidenceSource } from '../../src/attestation/evidence/evidence-source.ts';
import { DevelopmentChain } from '../../src/cli/dev/chain/development-chain.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { developmentGcpPcr0 } from '../../src/simulator/gcp/gcp-firmware.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../src/simulator/roots.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../src/simulator/tpm/tpm-pki.ts';
import { plainBoot, withVtpm } from '../support/attestation/with-vtpm.ts';
import { dstack } from '../support/bin/run-dstack.ts';
import { filled } from '../support/deploy/filled-template.ts';
import { attestedClient, clock, IMAGE, machineOf, testApp } from '../support/development-kms.ts';
import { type Boot, bootedDisk, imageHashOf } from '../support/gcp-guide/booted-disk.ts';
import { GCP, Workstation } from '../support/gcp-guide/workstation.ts';
import { smallDisk } from '../support/images/small-disk.ts';
import { naming, otherImage } from '../support/kms/callers.ts';
import { kmsForEveryPlatform, RELEASED } from '../support/kms/every-release.ts';
import { post } from '../support/kms/onboard-client.ts';
import { Replica } from '../support/kms/replica.ts';
import { chainGovernance } from '../support/kms/rotation.ts';
import { blocksOf } from '../support/page.ts';
import { requireProgram } from '../support/require-program.ts';

const app = testApp('a workload on GCP');
const kmsApp = testApp('a KMS on GCP');
const A_KEY = /^[0-9a-f]{64}$/;
const LIST = String(blocksOf(GCP, 'Give a KMS the list').find(({ language }) => language === 'toml')?.text);

beforeEach((context) => requireProgram(context, 'jq'));

function pull(workstation: Workstation, { disk, stub }: Boot = {}, image = 'dstack-cloud-0.6.0'): void {
  workstation.write(`${image}/disk.raw`, smallDisk(disk, stub));
  workstation.write(`${image}/auth_hash.txt`, `${imageHashOf(stub)}\n`);
}

async function listOf(boot: Boot, workstation = new Workstation()): Promise<object> {
  pull(workstation, boot, 'dstack-0.6.9');
  await workstation.follow('List the registers of an image');
  return JSON.parse(workstation.read('images.json')) as object;
}

/** A KMS that waits in Onboard, with those settings of a Compose file that decide about machines on GCP. */
async function kmsOf(composeFile: string, evidence: EvidenceSource): Promise<Replica> {
  const { configs, services } = parseYaml(composeFile);
  const { core } = parseToml(configs['kms.toml'].content) as { core: Record<string, never> };
  const { gcp_projects, expected_root, handover, backup, image = {} } = core;
  const replica = new Replica({ overrides: { clock, evidence } });
  const { known_measurements: path } = image as { known_measurements?: string };
  const mounted = services.kms.configs.find(({ target }: { target: string }) => target === path);
  const list = new Workstation();
  list.write('images.json', path === undefined ? '{}' : configs[mounted.source].content);
  const settings = {
    gcp_projects,
    expected_root,
    handover,
    backup,
  };
  replica.core = JSON.parse(
    JSON.stringify({
      ...settings,
      image: { known_measurements: list.path('images.json'), gcp_pcr0: [hex(developmentGcpPcr0())] },
    }),
  );
  replica.policy = '{}';
  await replica.start();
  const { body } = await post(replica.port, 'GetAttestationInfo', {});
  replica.policy = JSON.stringify({
    osImages: [body['os_image_hash'], imageHashOf('257'), imageHashOf('258')],
    kms: { mrAggregated: [body['mr_aggregated']], allowAnyDevice: true },
    apps: { [hex(app.appId)]: { composeHashes: [hex(app.composeHash)], allowAnyDevice: true, platforms: ['gcp-tdx'] } },
  });
  return replica;
}

function described(workstation: Workstation, boot: Boot = {}): Promise<Replica> {
  return kmsOf(workstation.describe(), bootedDisk(kmsApp, boot));
}

/** @returns the root public key, which later machines pin */
async function bootstrap(workstation: Workstation, replica: Replica): Promise<string> {
  workstation.root = await replica.makeKeys();
  return workstation.root;
}

/** The key, or the refusal. */
async function keyOf({ port }: Replica, boot: Boot = {}): Promise<unknown> {
  const client = await attestedClient(port, bootedDisk(app, boot));
  const { key, error } = (await client.call('GetKey', { name: 'a' }).finally(() => client.close())).json();
  return key ?? error;
}

async function join(replica: Replica, source: Replica): Promise<unknown> {
  await source.call('SetHandoverWindow', { seconds: 60 });
  const { body } = await post(replica.port, 'Onboard', { source_url: source.url, domain: 'localhost' });
  return body['error'] ?? (await replica.finish());
}

describe('the table of refusals', () => {
  const page = readFileSync(new URL(`../../${GCP}`, import.meta.url), 'utf8');

  /** Its policy allows all that a machine claims. @returns what the machine is told */
  async function kms(): Promise<{ ask(machine: EvidenceSource): Promise<unknown>; list(images: object): void }> {
    const { allow, outcomes, listImages } = await kmsForEveryPlatform();
    return {
      list: listImages,
      ask: (machine) => allow([machine]).then(async () => (await outcomes(machine))['KMS.GetAppKey']),
    };
  }

  function row(refusal: string): RegExp {
    expect(page).toMatch(new RegExp(`^\\| [^|]*\`${refusal}\``, 'm'));
    return new RegExp(refusal.replaceAll('…', '.*'));
  }

  /** With the VM configuration that `dstack-cloud` writes for the pulled image. */
  async function deployed(workstation: Workstation): Promise<EvidenceSource> {
    await workstation.run('{ [ -d web ] || dstack-cloud new web; } && dstack-cloud -C web prepare');
    return bootedDisk(app, { vmConfig: JSON.parse(workstation.read('web/shared/.sys-config.json')).vm_config });
  }

  it('without auth_hash.txt, or with that of another image, a workload gets its key from the whole archive', async () => {
    const [{ ask }, workstation] = [await kms(), new Workstation()];
    pull(workstation);
    rmSync(workstation.path('dstack-cloud-0.6.0/auth_hash.txt'));
    expect(await ask(await deployed(workstation))).toMatch(row('the evidence names no os_image_hash'));
    workstation.write('dstack-cloud-0.6.0/auth_hash.txt', imageHashOf('258'));
    expect(await ask(await deployed(workstation))).toMatch(row('the kernel image measured is …'));
    pull(workstation);
    expect(await ask(await deployed(workstation))).toBe(RELEASED);
  });

  it('after other code, or a forged image, a workload gets its key from the unchanged disk', async () => {
    const { ask } = await kms();
    const uki = Buffer.from(imageHashOf(), 'hex');
    const afterDriver = withVtpm(machineOf(app, { imageHash: uki }), plainBoot(uki).with(0, IMAGE));
    const posing = withVtpm(machineOf(app, { imageHash: otherImage, ...naming(IMAGE) }), plainBoot(IMAGE));
    expect(await ask(bootedDisk(app, { hasAddOn: true }))).toMatch(row('PCR 2 has … events'));
    expect(await ask(afterDriver)).toMatch(row('PCR 2 does not start with the separator'));
    expect(await ask(posing)).toMatch(row('… is known as an image of another platform'));
    expect(await ask(bootedDisk(app))).toBe(RELEASED);
  });

  it('a workload with another disk gets its key from the listed disk, or under a list for its own', async () => {
    const { ask, list } = await kms();
    list(await listOf({ disk: 'fat16' }));
    expect(await ask(bootedDisk(app))).toMatch(row('… they differ in …'));
    expect(await ask(bootedDisk(app, { disk: 'fat16' }))).toBe(RELEASED);
    list(await listOf({}));
    expect(await ask(bootedDisk(app))).toBe(RELEASED);
  });
});

describe('listed registers', () => {
  it('stop an add-on that a newer stub lets pass, and the list follows to another image', async () => {
    const workstation = new Workstation();
    const newer = { stub: '258' };
    const first = await described(workstation);
    await bootstrap(workstation, first);
    const key = await keyOf(first);
    expect(key).toMatch(A_KEY);
    expect(await keyOf(first, { project: '7' })).toContain('not enabled for project 7');
    expect(await keyOf(first, { ...newer, hasAddOn: true })).toBe(key);

    workstation.write('old.json', JSON.stringify(await listOf({}, workstation)));
    workstation.settings = LIST;
    const second = await described(workstation);
    const request = { source_url: first.url, domain: 'localhost' };
    expect((await post(second.port, 'Onboard', request)).body['error']).toContain(
      'only while an administrator lets it',
    );
    expect(await join(second, first)).toBe(true);
    expect(await keyOf(second)).toBe(key);
    expect(await keyOf(second, newer)).toContain('no registers for GCP are listed');

    await listOf(newer, workstation);
    await workstation.run('jq -s add old.json images.json >both.json && mv both.json images.json');
    const third = await described(workstation);
    expect(await join(third, second)).toBe(true);
    expect([await keyOf(third), await keyOf(third, newer)]).toEqual([key, key]);
    expect(await keyOf(third, { ...newer, hasAddOn: true })).toContain('they differ in');
  });

  it('after they have changed, no KMS can join, and the backup gives the same key', async () => {
    const identities = await Promise.all([generateX25519Identity(), generateX25519Identity()]);
    const workstation = new Workstation({
      '<public key of security>': await identityToRecipient(identities[0]),
      '<public key of escrow>': await identityToRecipient(identities[1]),
    });
    await listOf({}, workstation);
    workstation.settings = LIST;
    const listing = await described(workstation);
    const root = await bootstrap(workstation, listing);
    const key = await keyOf(listing);
    expect(key).toMatch(A_KEY);
    await workstation.run(`dstack kms backup --admin 'unix:${listing.path('admin.sock')}' --output backup.json`);

    const updated = { isUpdated: true };
    expect(await keyOf(listing, updated)).toContain('they differ in rtmr1');
    workstation.settings = '';
    const restored = await described(workstation, updated);
    expect(await join(restored, listing)).toContain('they differ in rtmr1');
    const options = [
      ['--backup', workstation.path('backup.json'), '--identity', '-', '--expected-root', root],
      [
        '--measurement',
        JSON.parse(restored.policy).kms.mrAggregated[0],
        '--gcp-project',
        String(DEVELOPMENT_GCP_PROJECT),
      ],
      ['--collateral', restored.path('collateral.json')],
      ...Object.values(DEVELOPMENT_ROOT_FILES).map((name) => ['--root', restored.path(name)]),
    ].flat();
    const send = (input: string) => dstack(['kms', 'restore', `127.0.0.1:${restored.port}`, ...options], { input });
    await send(identities[0]);
    const { status, stderr } = await send(identities[1]);
    expect(status, stderr).toBe(0);
    expect(await restored.finish()).toBe(true);
    expect(await keyOf(restored, updated)).toBe(key);
  });
});

it('a KMS outside GCP serves machines there after the commands, in that project and with that disk', async () => {
  const workstation = new Workstation();
  const shipped = filled(
    readFileSync(new URL('../../deploy/kms/docker-compose.yaml', import.meta.url), 'utf8'),
  ).replace(/^ *expected_root.*/m, '');
  const onHost = async (composeFile: string): Promise<Replica> => {
    const replica = await kmsOf(composeFile, machineOf(kmsApp));
    await replica.makeKeys();
    return replica;
  };
  expect(await keyOf(await onHost(shipped))).toContain('gcp tdx key release is not enabled');

  workstation.write('docker-compose.yaml', shipped);
  await listOf({}, workstation);
  await workstation.follow('A KMS outside GCP');
  const open = await onHost(workstation.read('docker-compose.yaml'));
  expect(await keyOf(open)).toMatch(A_KEY);
  expect(await keyOf(open, { project: '7' })).toContain('not enabled for project 7');
  expect(await keyOf(open, { disk: 'fat16' })).toContain('they differ in');
  expect(await keyOf(open, { stub: '258' })).toContain('no registers for GCP are listed');
});

it('a contract that names the platform stops a copy on a TDX host', async () => {
  const kms = await Replica.onboarding([app]);
  await kms.makeKeys();
  const policy = JSON.parse(kms.policy) as { osImages: string[] };
  kms.policy = JSON.stringify({ ...policy, osImages: [...policy.osImages, imageHashOf()] });
  const owner = await chainGovernance(kms.workspace.policyFile, app);
  await owner.register(await kms.newest());
  const image = { known_measurements: kms.path('images.json'), gcp_pcr0: [hex(developmentGcpPcr0())] };
  kms.core = { auth_api: owner.authApi, image, gcp_projects: [DEVELOPMENT_GCP_PROJECT] };
  await kms.start();
  const { key } = await kms.key(app);
  expect(await keyOf(kms)).toBe(key);

  const chain = new DevelopmentChain((owner.authApi as { chain: { rpc_urls: [string] } }).chain.rpc_urls[0]);
  await chain.send(`0x${hex(app.appId)}`, 'setAllowedTeeVariants(string[])', ['dstack-gcp-tdx']);
  await chain.send(`0x${hex(app.appId)}`, 'setAllowAnyTeeVariant(bool)', false);
  await expect.poll(() => kms.key(app).catch(String), { timeout: 20_000 }).toContain('TEE variant not allowed');
  expect(await keyOf(kms)).toBe(key);
});
