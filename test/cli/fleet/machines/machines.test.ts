import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { parse as parseToml } from 'smol-toml';
import { expect, it, onTestFinished } from 'vitest';
import { parse as parseYaml } from 'yaml';
import { readFleetFile, type ReplicaEntry } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { keepJson } from '../../../../src/cli/shared/fleet-folder/disk.ts';
import { readMachines, retireMachine } from '../../../../src/cli/fleet/folder/machines.ts';
import {
  describeMachine,
  measurementsOf,
  outdatedBy,
  recordAdopted,
  unpinnedProviderWarning,
} from '../../../../src/cli/fleet/machines/machines.ts';
import { applyFleet, backupFleet, rotateFleet } from '../../../../src/cli/fleet/commands.ts';
import { fleetFileFindings } from '../../../../src/cli/fleet/judge/fleet-file.ts';
import { returnedValues } from '../../../../src/cli/fleet/machines/returned-values.ts';
import { allowance } from '../../../../src/cli/fleet/machines/allowance.ts';
import { trustOfFleet } from '../../../../src/cli/shared/evidence/trust.ts';
import { type AttestedRoot, verifyRoot } from '../../../../src/cli/shared/evidence/verify-root.ts';
import { measureImage } from '../../../../src/cli/image/measure.ts';
import { readSettings } from '../../../../src/cli/shared/project/settings.ts';
import { parseKmsConfig } from '../../../../src/kms/config/kms-config.ts';
import { filled } from '../../../support/deploy/filled-template.ts';
import { POLICY_PINS } from '../../../support/deploy/policy-pins.ts';
import { startPractice } from '../../../support/fleet/practice.ts';
import { PRODUCTION_FLEET, PROVIDER, writeFleet } from '../../../support/fleet/production-file.ts';
import { imageWith } from '../../../support/images/image-variants.ts';
import { published, SMALL_IMAGE, temporaryFolder } from '../../../support/images/small-image.ts';
import { OS_IMAGES } from '../../../support/machine/os-images.ts';
import { blocksOf } from '../../../support/page.ts';
import { refusedWith } from '../../../support/refused-with.ts';

const FIRST = { tokenHash: '12'.repeat(32), expectedRoot: null, peers: [] };
const LATER = { ...FIRST, expectedRoot: `02${'ab'.repeat(32)}`, peers: ['https://kms-b.example.com:12002'] };

function open(file = writeFleet()) {
  const fleet = readFleetFile(file);
  const [a, b] = fleet.replicas as [ReplicaEntry, ReplicaEntry];
  const read = (name: string): string => readFileSync(join(fleet.directory, 'machines/kms-a', name), 'utf8');
  return { fleet, a, b, read };
}

it('describes a strict KMS that waits in Onboard mode, and measures it as `dstack image measure` does', async () => {
  const { fleet, a, read } = open();
  const machine = await describeMachine(fleet, a, LATER);
  expect(readMachines(fleet)).toEqual([machine]);
  const config = parseKmsConfig(parseToml(parseYaml(read('docker-compose.yaml')).configs['kms.toml'].content), '');
  expect(config).toMatchObject({
    expectedRoots: [LATER.expectedRoot],
    join: [],
    handover: 'window',
    reservedNames: ['kms-b.example.com'],
    rpc: { altNames: ['kms-a.example.com', 'admin-a.example.com'] },
    admin: { tcp: { tls: 'rpc', tokenHash: FIRST.tokenHash } },
    audit: { retentionDays: 400, peers: LATER.peers },
  });
  expect(JSON.parse(read('vm.json'))).toMatchObject({
    image: 'dstack-0.6.9',
    vcpu: 4,
    memory: 4096,
    compose_file: read('app-compose.json'),
    ports: [
      { host_port: 12_001, vm_port: 8000 },
      { host_port: 13_001, vm_port: 8001 },
    ],
  });
  const shape = { cpus: '4', memory: '4G', qemu: '9.2.1', keyProviderId: PROVIDER, configId: true };
  const compose = join(machine.folder, 'app-compose.json');
  const { json } = await measureImage(join(fleet.directory, 'dstack-0.6.9'), {
    ...shape,
    compose,
    configIdVersion: '3',
  });
  expect(machine).toMatchObject({ measurement: json.tdx?.running.mr_aggregated, osImage: json.os_image_hash });
});

it.each([
  ['dstack-0.6.9', 'true', PROVIDER, [{ configIdVersion: '3' }, { configIdVersion: '2' }]],
  ['dstack-0.5.11', 'true', undefined, [{ configIdVersion: '1' }, { configIdVersion: '1' }]],
  ['dstack-0.6.9', 'false', undefined, [{ configId: false }, { configId: false }]],
] as const)('pins the key provider where it can: %s with config_id = %s', async (image, configId, pin, hosts) => {
  const { fleet, a, read } = open(writeFleet(PRODUCTION_FLEET.replace('cpus', `config_id = ${configId}\ncpus`)));
  const folder = join(fleet.directory, 'dstack-0.6.9');
  for (const [name, content] of Object.entries(OS_IMAGES[image].files)) writeFileSync(join(folder, name), content);
  const machine = await describeMachine(fleet, a, FIRST);
  expect(JSON.parse(read('app-compose.json')).key_provider_id).toBe(pin);
  expect(unpinnedProviderWarning(fleet, machine)).toHaveLength(pin === undefined ? 1 : 0);
  const shape = { cpus: '4', memory: '4G', qemu: '9.2.1', keyProviderId: PROVIDER, configId: true };
  const compose = join(machine.folder, 'app-compose.json');
  // The VMM of 0.6 has PCI hotplug off, and that of 0.5 has it on.
  const measured = await Promise.all(
    hosts.map((host, at) => {
      const vmConfig = join(fleet.directory, `host-${at}.json`);
      writeFileSync(vmConfig, JSON.stringify({ hotplug_off: at === 0 }));
      return measureImage(folder, { ...shape, ...host, compose, vmConfig });
    }),
  );
  const attested = measured.map(({ json }) => json.tdx?.running.mr_aggregated);
  expect(new Set(attested).size).toBe(2);
  expect(readMachines(fleet).flatMap(measurementsOf)).toEqual(attested);
  expect(JSON.parse(read('expect.json')).mrAggregated).toEqual(attested);
  expect(allowance(fleet, [machine]).edits).toMatchObject([{ measurements: attested }]);
});

it('has the settings of the template for machines that are made by hand, with the pin', async () => {
  const { fleet, a, read } = open();
  await describeMachine(fleet, a, FIRST);
  const template = readFileSync(new URL('../../../../deploy/kms/dstack-app.toml', import.meta.url), 'utf8');
  writeFileSync(
    join(fleet.directory, 'dstack-app.toml'),
    filled(template, { '<MRENCLAVE of the key provider>': PROVIDER }),
  );
  const { members } = readSettings(fleet.directory);
  expect(members).toMatchObject({ key_provider_id: PROVIDER });
  expect(JSON.parse(read('app-compose.json'))).toMatchObject(members);
});

it('measures a machine on an AMD host, which gets the minimum firmware with its files', async () => {
  const minimum = String(
    blocksOf('docs/guides/sev-snp.md', 'Minimum firmware').find((one) => one.language === 'json')?.text,
  );
  const settings = String(blocksOf('docs/reference/fleet-file.md', 'On an AMD host')[0]?.text);
  const text = PRODUCTION_FLEET.replace(PROVIDER, 'sev-snp').replace(/qemu.*/, '');
  const file = writeFleet(text.replace('[settings.core]', settings));
  writeFileSync(join(dirname(file), 'snp-minimum.json'), minimum);
  const { fleet, a, read } = open(file);
  const { measurement, folder } = await describeMachine(fleet, a, FIRST);
  const options = { cpus: '4', memory: '4G', configId: true, compose: join(folder, 'app-compose.json') };
  const { json } = await measureImage(join(fleet.directory, 'dstack-0.6.9'), { ...options, platform: 'sev-snp' });
  expect(measurement).toBe(json.sev_snp?.mr_aggregated);
  expect(JSON.parse(read('app-compose.json'))).toMatchObject({ key_provider: 'sev-snp', secure_time: false });
  expect(read('app-compose.json')).not.toContain('key_provider_id');
  expect(readMachines(fleet).flatMap((one) => unpinnedProviderWarning(fleet, one))).toEqual([]);
  expect(parseYaml(read('docker-compose.yaml')).configs['snp-minimum.json'].content).toBe(minimum);
});

it('describes a machine with the key provider tdx-seal, which needs no pin and has one measurement', async () => {
  const { fleet, a, read } = open(writeFleet(PRODUCTION_FLEET.replace(PROVIDER, 'tdx-seal')));
  const machine = await describeMachine(fleet, a, FIRST);
  const options = {
    cpus: '4',
    memory: '4G',
    qemu: '9.2.1',
    configId: true,
    compose: join(machine.folder, 'app-compose.json'),
  };
  const { json } = await measureImage(join(fleet.directory, 'dstack-0.6.9'), options);
  expect(measurementsOf(machine)).toEqual([json.tdx?.running.mr_aggregated]);
  expect(JSON.parse(read('app-compose.json'))).toMatchObject({ key_provider: 'tdx-seal' });
  expect(read('app-compose.json')).not.toMatch(/key_provider_id|secure_time/);
  expect(unpinnedProviderWarning(fleet, machine)).toEqual([]);
});

it('describes no machine on an image that is newer than the tested release', async () => {
  const image = temporaryFolder(imageWith({ version: '9.0.0' }));
  const { fleet, a } = open(writeFleet(PRODUCTION_FLEET.replace(/os_image = .*/, `os_image = "${image}"`)));
  await expect(describeMachine(fleet, a, FIRST)).rejects.toThrow(/newer than the tested .* machine\.events/);
  expect(readMachines(fleet)).toEqual([]);
});

it('has the service, the admin port and the retention of the template for machines that are made by hand', async () => {
  const { fleet, a, read } = open();
  await describeMachine(fleet, a, { ...LATER, tokenHash: 'ad'.repeat(32) });
  const template = filled(readFileSync(new URL('../../../../deploy/kms/docker-compose.yaml', import.meta.url), 'utf8'));
  const [byHand, described] = [template, read('docker-compose.yaml')].map((text) => {
    const { services, configs } = parseYaml(text);
    const { admin, audit, handover, image } = parseKmsConfig(parseToml(configs['kms.toml'].content), '');
    return { ...services.kms, labels: null, image, admin, handover, days: audit.retentionDays };
  });
  expect(described).toEqual(byHand);
});

it('copies named files into the Compose file, but no private key, and lets the host set no variable', async () => {
  const certificate = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
  const text = PRODUCTION_FLEET.replace('"ours"', '"$HOME"\nimage.known_measurements = "known.json"');
  const file = writeFleet(text.replace('cpus', 'extra_ca = "ca.pem"\ncpus'));
  writeFileSync(join(dirname(file), 'known.json'), '{}');
  writeFileSync(join(dirname(file), 'ca.pem'), certificate + certificate.replaceAll('CERTIFICATE', 'PRIVATE KEY'));
  const { fleet, a, read } = open(file);
  const machine = await describeMachine(fleet, a, FIRST);
  const { configs } = parseYaml(read('docker-compose.yaml'));
  expect(configs).toMatchObject({ 'images.json': { content: '{}' }, 'extra-ca.pem': { content: certificate } });
  expect(configs['kms.toml'].content).toContain('known_measurements = "/etc/kms/images.json"');
  expect(JSON.parse(read('app-compose.json'))).toMatchObject({ allowed_envs: [], storage_fs: 'ext4' });
  writeFileSync(join(dirname(file), 'known.json'), '{ }');
  expect(outdatedBy(fleet, a, machine)).toEqual(['settings.core.image.known_measurements']);
});

it('never rewrites a machine, leaves nothing of a failure, and frees the name of a retired one', async () => {
  const { fleet, a, b } = open();
  const twice = await Promise.allSettled([describeMachine(fleet, a, FIRST), describeMachine(fleet, a, LATER)]);
  expect(twice.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))).toEqual(readMachines(fleet));
  for (const fault of [{ os_image: 'missing' }, { events: ['mr-kms'] }]) {
    const faulty = describeMachine(fleet, { ...b, shape: { ...b.shape, ...fault } }, FIRST);
    await expect(faulty).rejects.toMatchObject({ code: 'USAGE' });
  }
  expect(readdirSync(join(fleet.directory, 'machines'))).toEqual(['kms-a']);
  for (const machine of readMachines(fleet)) await retireMachine(fleet, machine);
  await retireMachine(fleet, await recordAdopted(fleet, a, null));
  expect(readdirSync(join(fleet.directory, 'retired'))).toEqual(['kms-a', 'kms-a.2']);
  expect(readMachines(fleet)).toEqual([]);
});

it('gives no machine the measurement of a present or a retired one', async () => {
  const { fleet, a } = open();
  const first = await describeMachine(fleet, a, FIRST);
  const renamed = await describeMachine(fleet, { ...a, name: 'renamed' }, FIRST);
  await retireMachine(fleet, first);
  const again = await describeMachine(fleet, a, FIRST);
  expect(new Set([first, renamed, again].map(({ measurement }) => measurement)).size).toBe(3);
});

it.each<[string, string, boolean, string[]]>([
  ['kms-a', 'machine.image', false, []],
  ['kms-a', 'machine.image', true, ['OLD_FLEET_FILE']],
  ['other', 'machine.image', true, ['VALUE_FROM_BEFORE_LEAK']],
  ['next', 'machine.image', true, ['VALUE_FROM_BEFORE_LEAK']],
  ['kms-a', 'settings.core.backup.holders', false, ['OLD_FLEET_FILE']],
  ['other', 'settings.core.backup.holders', false, []],
  ['other', 'settings.core.backup.holders', true, ['OLD_FLEET_FILE']],
  ['next', 'settings.core.backup.holders', true, ['OLD_FLEET_FILE']],
  ['kms-a', '', true, []],
])('judges an entry %s that brings back the replaced "%s" (leak: %s)', async (name, key, hasLeaked, codes) => {
  const holderOf = async (holder: string) =>
    `{ name = "${holder}", recipient = "${await identityToRecipient(await generateX25519Identity())}" }`;
  const backup = `backup.threshold = 2\nbackup.holders = [${await holderOf('alice')}, ${await holderOf('bob')}]`;
  const { fleet, a } = open(writeFleet(PRODUCTION_FLEET.replace('site_name = "ours"', backup)));
  await retireMachine(fleet, await describeMachine(fleet, a, FIRST));
  const successor = await describeMachine(fleet, { ...a, name: 'next' }, LATER);
  const inputs = { ...successor.inputs, ...(key && { [key]: '"new"' }) };
  await keepJson(join(successor.folder, 'machine.json'), { ...successor, inputs });
  if (hasLeaked) await keepJson(join(fleet.directory, 'leaked-roots.json'), { firstSafeEpoch: 1 });
  const edited = { ...fleet, replicas: [{ ...a, name }] };
  const findings = [...fleetFileFindings({ fleet: edited, returned: returnedValues(edited) })];
  expect(findings.map(({ code }) => code)).toEqual(codes);
  if (name !== 'kms-a' || codes.length === 0) return;
  for (const command of [applyFleet, backupFleet, rotateFleet])
    await expect(command({ file: fleet.path, without: [] }, () => undefined)).rejects.toMatchObject({ findings });
  expect(readMachines(fleet).map((machine) => machine.name)).toEqual(['next']);
});

it('names the keys that have changed, whatever the folder, the spelling and the other replicas are', async () => {
  const first = open();
  const machine = await describeMachine(first.fleet, first.a, FIRST);
  const after = (before: string, now: string): string[] => {
    const { fleet, a } = open(writeFleet(PRODUCTION_FLEET.replaceAll(before, now)));
    return outdatedBy(fleet, a, machine);
  };
  expect([after('kms-b', 'kms-c'), after('"4G"', '"4096M"')]).toEqual([[], []]);
  expect(after('cpus', 'disk = "200G"\ncpus')).toEqual([]);
  expect(after('d1'.repeat(32), 'd2'.repeat(32))).toEqual(['machine.image']);
  expect(after('site_name = "ours"', '')).toEqual(['settings.core.site_name']);
  expect(after('12001', '12009')).toEqual(['url']);
});

it('verifies a root only with its own keys, its measurement, and hardware that the fleet trusts', async () => {
  const practice = await startPractice();
  onTestFinished(practice.close);
  practice.addReplicas('kms-a', 'kms-b');
  const { fleet, a, b } = open(practice.fleetFile);
  const [own, other] = [await describeMachine(fleet, a, FIRST), await describeMachine(fleet, b, LATER)];
  const measurements = [String(own.measurement)];
  const policy = { osImages: [own.osImage], kms: { mrAggregated: measurements, allowAnyDevice: true } };
  writeFileSync(practice.policyFile, JSON.stringify(policy));
  await practice.deploy('kms-a');
  const bootstrap = `${a.url.replace('https', 'http')}/prpc/Onboard.Bootstrap?json`;
  const response = await fetch(bootstrap, { method: 'POST', body: '{"domain":"localhost"}' });
  const root = (await response.json()) as AttestedRoot;
  expect(root).toMatchObject({ measurement: own.measurement });
  const verifyIn = (file: typeof fleet, keys: AttestedRoot, known: readonly string[]) =>
    verifyRoot(trustOfFleet(file), keys, known);
  await verifyIn(fleet, root, measurements);

  const collateral = `attestation.collateral_file = "${practice.workspace.paths.collateral}"`;
  const production = readFleetFile(writeFleet(`[settings.core]\n${collateral}`));
  const refused: Parameters<typeof verifyIn>[] = [
    [fleet, root, []],
    [fleet, root, [String(other.measurement)]],
    [fleet, { ...root, k256_pubkey: LATER.expectedRoot }, measurements],
    [fleet, { ...root, k256_pubkey: '', ca_pubkey: '' }, measurements],
    [fleet, { ...root, attestation: '' }, measurements],
    [production, root, measurements],
  ];
  for (const call of refused) await expect(verifyIn(...call)).rejects.toMatchObject({ code: 'REFUSED' });

  const large = join(practice.directory, 'large.pem');
  writeFileSync(large, ' '.repeat(64 * 1024 + 1));
  const attestation = { ...fleet.config.attestation, rootCa: { ...fleet.config.attestation.rootCa, tdx: large } };
  await expect(verifyIn({ ...fleet, config: { ...fleet.config, attestation } }, root, measurements)).rejects.toThrow(
    'larger than 65536 bytes',
  );
});

it('describes no machine with a CA file that has no certificate, or with a development image', async () => {
  const { fleet, a } = open();
  await expect(describeMachine(fleet, { ...a, shape: { ...a.shape, extra_ca: 'policy.json' } }, FIRST)).rejects.toEqual(
    refusedWith('USAGE', 'policy.json has no certificate in PEM'),
  );
  const image = join(fleet.directory, 'dstack-0.6.9');
  const metadata = { ...JSON.parse(readFileSync(join(image, 'metadata.json'), 'utf8')), is_dev: true };
  const files = published({ ...SMALL_IMAGE, 'metadata.json': Buffer.from(JSON.stringify(metadata)) });
  for (const [name, content] of Object.entries(files)) writeFileSync(join(image, name), content);
  await expect(describeMachine(fleet, a, FIRST)).rejects.toEqual(refusedWith('USAGE', 'is a development image'));
});

it('takes other line ends for no change, also in the record of an earlier release', async () => {
  const lf = PRODUCTION_FLEET.replace(`"${POLICY_PINS}"`, `'''\n${POLICY_PINS.replaceAll('\\n', '\n')}'''`);
  const file = writeFleet(lf);
  const first = open(file);
  const machine = await describeMachine(first.fleet, first.a, LATER);
  const record = first.read('machine.json');
  expect(record).toContain(String.raw`\\n`);
  for (const recorded of [record, record.replaceAll(String.raw`\\n`, String.raw`\\r\\n`)])
    for (const text of [lf, lf.replaceAll('\n', '\r\n')]) {
      writeFileSync(join(machine.folder, 'machine.json'), recorded);
      writeFileSync(file, text);
      const { fleet, a } = open(file);
      expect(readMachines(fleet).map((one) => outdatedBy(fleet, a, one))).toEqual([[]]);
    }
  const second = open(writeFleet(lf.replaceAll('\n', '\r\n')));
  expect((await describeMachine(second.fleet, second.a, LATER)).measurement).toBe(machine.measurement);
});
