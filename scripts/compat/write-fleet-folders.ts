// The folders of `dstack fleet`, which releases store since 0.4.0. The release's own commands make them.
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type Checkout, curl, readJson } from './checkout.ts';
import { POLICY_SETUP } from './policy-setup.ts';
import { APPS, hashOf, PracticeFleet, replicaTable, urlOf, withFleetPorts } from './practice-fleet.ts';
import { fetchIdentity } from './services.ts';

export async function writeFleetFolders(release: Checkout): Promise<void> {
  const fleet = new PracticeFleet('replicated', release);
  await fleet.running(release, async () => {
    await writeClients(release, fleet.folder);
    await fetchIdentity(release, `${fleet.folder}/agent/dstack.sock`);
    await fleet.run('backup');
    fleet.removeReplicas();
    await fleet.addReplicas(['c', 'd'], 'rotate --leaked');
    await fleet.run('rotate --leaked', 4);
  });
  // This copy stays in the middle of the steps after a leak.
  cpSync(fleet.folder, 'leaking', { recursive: true, filter: (path) => !path.endsWith('.sock') });
  await fleet.running(release, async () => {
    await fleet.run('rotate --leaked --activate', 4);
    await fleet.run('rotate --leaked --revoke');
    await fleet.allow('staying', 1);
    await fleet.allow('marked', 1);
    await fleet.run('status');
    for (const client of ['staying-1', 'marked-1']) await fleet.keyOf('c', client);
    await fleet.run(`rotate --leaked --app ${APPS.marked} --to 1`);
    await fleet.allow('marked', 2);
    await fleet.run('rotate', 4);
    await fleet.run('rotate --activate');
    await fleet.editPolicy(`move --app-id ${APPS.marked}`);
    await fleet.administer('c', 'kms acknowledge --clock');
    await fleet.run('backup');
  });
  await writeProductionFolder(release);
  // These describe the recording machine.
  for (const name of globSync(['{replicated,leaking}/{env,*.log,clients/*.curl}'])) rmSync(name);
}

/** The clients have not finished their boot, so they need no session binding after a leak. */
export async function writeClients(release: Checkout, folder: string): Promise<void> {
  const { temp_ca_cert: cert, temp_ca_key: key } = JSON.parse(await curl(`-kf ${urlOf('a')}/prpc/GetTempCaCert?json`));
  const seed = Buffer.from(readFileSync(`${folder}/seed`, 'utf8'), 'hex');
  const workspace = { platform: 'tdx', seed, vmConfig: readJson(`${folder}/agent/sys-config.json`).vm_config };
  const { machineOf, attestedPair } = await release.import('dist/src/cli/dev/clients.js');
  for (const [app, appId] of Object.entries(APPS))
    for (const client of [`${app}-1`, `${app}-2`]) {
      const pair = await attestedPair(machineOf(workspace, { appId, composeHash: hashOf(client) }), { cert, key });
      writeFileSync(`${folder}/clients/${client}.pem`, pair.cert);
      writeFileSync(`${folder}/clients/${client}.key`, pair.key);
    }
}

/** Machines for real hosts, on TDX and on SEV-SNP. They are described and listed, and nobody deploys them. */
async function writeProductionFolder(release: Checkout): Promise<void> {
  mkdirSync('production');
  cpSync('replicated/roots/0.json', 'production/roots/0.json');
  cpSync('replicated/roots/0.pem', 'production/policy-ca.pem');
  cpSync('gcp-image/images.json', 'production/images.json');
  writeFileSync('production/policy.json', '{}\n');
  const guide = release.read('docs/guides/sev-snp.md').split('Minimum firmware\n')[1] ?? '';
  writeFileSync('production/snp-minimum.json', /```json.*\n([^]*?)```/.exec(guide)?.[1] ?? '');
  const file = `policy = "policy.json"

[machine]
image = "registry.example.com/dstack-kms@sha256:${'d1'.repeat(32)}"
os_image = "../image"
key_provider = "${'ab'.repeat(32)}"
cpus = 4
memory = "4G"
disk = "40G"
qemu = "9.2.1"
config_id = true
events = ${JSON.stringify(EVENTS)}
extra_ca = "policy-ca.pem"

[settings.core]
auth_api.webhook.url = "https://policy.example.com"
auth_api.webhook.ca = """
${readFileSync(`${POLICY_SETUP}/pins.pem`, 'utf8')}"""
gcp_projects = ["123456789012"]
site_name = "größe $1"
image.known_measurements = "images.json"
sev_snp_key_release = true
attestation.sev_snp_tcb_requirements_file = "snp-minimum.json"
${replicaTable('g')}${replicaTable('h')}machine = { key_provider = "sev-snp", token_generation = 2, cpu_type = "EPYC-v4" }
`;
  writeFileSync('production/fleet.toml', file);
  await withFleetPorts(async () => void (await new PracticeFleet('production', release).run('apply', 4)));
}

const EVENTS =
  'system-preparing app-id compose-hash instance-id boot-mr-done key-provider storage-fs system-ready'.split(' ');
