// The files of a fleet on Google Cloud, which releases store since 0.8.0. Nothing is deployed: the release's own functions
// describe the machine, and a simulated agent gives its evidence.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { type Checkout, curl, readJson, type Untyped } from './checkout.ts';
import type { Observer } from './fleet.ts';

export const ON_GOOGLE = 'on-google';
const FILE = `${ON_GOOGLE}/fleet.toml`;
const MACHINE = `${ON_GOOGLE}/machines/kms-1`;
const PROJECT = '123456789012';
/** Any three CAs of different organisations serve as the providers' pins. */
const PINS = { a: 'evidence/tdx-root.pem', b: 'policy-setup/pins.pem', c: 'replicated/roots/0.pem' };

export async function writeGcpFleet(release: Checkout): Promise<void> {
  const folder = { directory: resolve(ON_GOOGLE) };
  writeOsImage();
  const [holders] = /^backup\.threshold[^]*?^\]$/m.exec(readFileSync('replicated/fleet.toml', 'utf8')) ?? [];
  const providers = Object.keys(PINS).map(
    (name) => `  { url = "https://${name}.example.com/v3/{key}", key_env = "${name.toUpperCase()}_KEY" },`,
  );
  writeFileSync(
    FILE,
    `gcp = { project = "ours", domain = "example.com", allow_from = ["192.0.2.1"] }
timelock = { address = "0x${'71'.repeat(20)}", delay = "48h" }
machine = { image = "registry.example.com/dstack-kms@sha256:${'d1'.repeat(32)}", os_image = "dstack-0.6.6" }

[settings.core]
auth_api.type = "chain"
auth_api.chain.chain_id = 8453
auth_api.chain.kms_contract = "0x${'c0'.repeat(20)}"
auth_api.chain.rpc_urls = [
${providers.join('\n')}
]
${holders}

[[replica]]
name = "kms-1"
zone = "us-central1-a"
`,
  );
  await release.call('saveProjectNumber', folder, 'ours', PROJECT);
  for (const [name, ca] of Object.entries(PINS))
    await release.call('savePin', folder, `${name}.example.com`, readFileSync(ca, 'utf8'));

  const fleet = await release.call('readFleetFile', FILE);
  const [entry] = fleet.replicas;
  const token = await release.call('tokenForMachine', { fleet, without: [] }, entry, 0);
  const facts = { tokenHash: token.hash, expectedRoot: null, peers: [] };
  const machine = await release.call('describeOnGcp', fleet, fleet.gcp, entry, facts);
  writeFileSync(`${MACHINE}/evidence.json`, await evidenceOfMachine(release));
  writeFileSync(`${ON_GOOGLE}/about.json`, JSON.stringify({ time: Math.floor(Date.now() / 1000) }));
  const { claims } = JSON.parse(await release.dstack(`verify ${verifyOptions()} --json`));
  const identity = { measurement: claims.appInfo.mrAggregated, device: claims.appInfo.deviceId };
  await release.call('saveIdentity', machine, identity, readFileSync(`${MACHINE}/evidence.json`));
  await release.call('markListed', machine, identity.device);
}

export async function readGcpFleet(checkout: Checkout, observer: Observer): Promise<void> {
  const fleet = await checkout.call('readFleetFile', FILE);
  observer.value('gcp.json', fleet.gcp);
  const [{ folder: _folder, ...machine }] = await checkout.call('readMachines', fleet);
  observer.value('a machine on Google Cloud', machine);
  // The machine has measured the pins, so other pins would make it outdated.
  assert.deepEqual([...(await checkout.call('outdatedMachines', fleet))], []);
  const { claims }: Untyped = await observer.command('verify', verifyOptions());
  assert.deepEqual([claims.appInfo.mrAggregated, claims.appInfo.deviceId], [machine.measurement, machine.device]);
}

function verifyOptions(): string {
  const roots = ['tdx', 'gcp-tpm'].map((name) => `--root gcp-evidence/${name}-root.pem`).join(' ');
  const trust = `${roots} --collateral gcp-evidence/collateral.json --gcp-pcr0 ${readJson('gcp-evidence/about.json').pcr0}`;
  const place = `--os-image ${readJson('gcp-evidence/about.json').osImage} --gcp-project ${PROJECT}`;
  const application = `--compose ${MACHINE}/app-compose.json --app-id ${readJson(`${MACHINE}/app.json`).app_id}`;
  const at = `--at ${readJson(`${ON_GOOGLE}/about.json`).time}`;
  return `${MACHINE}/evidence.json ${at} ${trust} ${place} ${application} --accept simulated,certificate-key`;
}

/** Only the names of its files and its digest are read. */
function writeOsImage(): void {
  const folder = `${ON_GOOGLE}/dstack-0.6.6`;
  mkdirSync(folder, { recursive: true });
  for (const name of ['disk.raw', 'measurement.gcp.cbor']) writeFileSync(`${folder}/${name}`, '');
  cpSync('image/sha256sum.txt', `${folder}/sha256sum.txt`);
  writeFileSync(`${folder}/digest.txt`, createHash('sha256').update(readFileSync('image/sha256sum.txt')).digest('hex'));
}

async function evidenceOfMachine(release: Checkout): Promise<string> {
  const folder = resolve(ON_GOOGLE, 'agent');
  mkdirSync(folder);
  // A boot flow with a vTPM makes a CA of its own. Any CA serves here.
  const [caCert, key] = ['crt', 'key'].map((ending) => readFileSync(`on-gcp/kms-keys/tmp-ca.${ending}`, 'utf8'));
  const keys = await release.call('parseAppKeys', readFileSync('appkeys.json', 'utf8'));
  const keyProvider = { kind: 'tpm', key, pubkey: new Uint8Array(0) };
  await release.call('writeKeysFile', 'appkeys-tpm.json', { ...keys, caCert, keyProvider });
  const core = {
    keys_file: resolve('appkeys-tpm.json'),
    compose_file: resolve(MACHINE, 'app-compose.json'),
    sys_config_file: resolve('on-gcp/agent/sys-config.json'),
    platform: 'development',
    simulator: { mock_attestation_seed: readFileSync('on-gcp/seed', 'utf8').trim(), machine: 'gcp-tdx' },
    provisioning: { app_id: readJson(`${MACHINE}/app.json`).app_id },
  };
  const port = await release.call('freePort', 0);
  const listeners = {
    internal: { address: `unix:${folder}/dstack.sock` },
    'internal-v0': { enabled: false },
    'guest-api': { enabled: false },
    external: { address: '127.0.0.1', port, tls: 'off' },
  };
  writeFileSync(`${folder}/agent.json`, JSON.stringify({ default: { core }, ...listeners }));
  const info = (): Promise<string> => curl(`-f http://127.0.0.1:${port}/prpc/Info?json`);
  const isReady = (): Promise<boolean> => info().then(Boolean, () => false);
  return release
    .serving(`agent --config ${folder}/agent.json`, isReady, info)
    .finally(() => rmSync(folder, { recursive: true }));
}
