// The operator's folder of the cloud guide of dstack-node 0.7. That release's own shell functions and
// commands make it. Its one machine is a simulated agent and a KMS on loopback, and its chain is anvil.
import { execFile } from 'node:child_process';
import { appendFileSync, cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { type Checkout, curl, readJson } from './checkout.ts';
import { type CloudChain, withCloudChain } from './cloud-chain.ts';
import { withKms } from './services.ts';

export const CLOUD = 'cloud';
/** What the recording adds: the machine's disk, the holders' keys, and the order in which the Safe took its files. */
export const BESIDE_CLOUD = 'beside-cloud';
export const CLOUD_HOLDERS = ['security', 'operations', 'escrow'];
export const CLOUD_PROJECT = '123456789012';
/** This round is left after its first half. */
export const OPEN_ROUND = (appId: string): string =>
  `--app-id ${appId} --compose-hash ${'e5'.repeat(32)} --safe ${CLOUD}/changes/web-2.json`;

type Shell = (script: string) => Promise<string>;
type Ports = Record<8090 | 8001, number> & { 12001?: number };

export async function writeCloudFolder(release: Checkout): Promise<void> {
  // In later releases, a cloud set-up is a fleet.
  if (release.glob('deploy/gcp/functions.sh').length === 0) return;
  const ports: Ports = { 8090: await release.call('freePort', 0), 8001: await release.call('freePort', 0) };
  const shell: Shell = (script) => runInFolder(release, ports, script);
  await withCloudChain(release, async (chain) => {
    await writeSettings(release, chain);
    await takeRound(release, chain, 'check', `--safe ${CLOUD}/changes/owner.json`);
    await shell('describe_kms kms-1 us-central1-a && deploy_kms kms-1');
    await withAgent(release, ports[8090], async (socket) => {
      const entries = await shell('verify_kms kms-1 >&2 && entries kms-1');
      await takeRound(
        release,
        chain,
        'register',
        `${entries.replaceAll('\n', ' ')} --safe ${CLOUD}/changes/kms-1.json`,
      );
      await withMachine(release, chain, { socket, adminPort: ports[8001] }, async (url) => {
        ports[12001] = Number(new URL(url).port);
        await shell(`dstack kms bootstrap kms-1.$DOMAIN:12001 --json > root.new && verify_root kms-1 root-0.json
          serve_kms kms-1 root-0.json && pin_root root-0.json && admin kms-1 dstack kms backup --output backup-0.json`);
      });
    });
    await takeRound(
      release,
      chain,
      'register',
      `--roots ${CLOUD}/root-0.json ${rootTrust()} --evidence-url https://example.com/root-0.json --safe ${CLOUD}/changes/root-0.json`,
    );
    await shell('describe_kms kms-2 us-central1-b');
    await writeWorkload(release, chain, shell);
  });
  writeFileSync(`${BESIDE_CLOUD}/about.json`, JSON.stringify({ time: Math.floor(Date.now() / 1000) }));
  for (const name of ['home', 'agent', 'dstack']) rmSync(`${BESIDE_CLOUD}/${name}`, { recursive: true });
}

function rootTrust(): string {
  const anchors = ['tdx', 'gcp-tpm'].map((name) => `--root gcp-evidence/${name}-root.pem`).join(' ');
  const { pcr0 } = readJson('gcp-evidence/about.json');
  return `${anchors} --collateral gcp-evidence/collateral.json --gcp-pcr0 ${pcr0} --gcp-project ${CLOUD_PROJECT}`;
}

/** Steps 1 and 3 of the guide. */
async function writeSettings(release: Checkout, { contract }: CloudChain): Promise<void> {
  cpSync(join(release.root, 'deploy/gcp'), CLOUD, { recursive: true });
  for (const folder of [`${CLOUD}/changes`, `${BESIDE_CLOUD}/home`]) mkdirSync(folder, { recursive: true });
  writeFileSync(`${BESIDE_CLOUD}/dstack`, release.launcher(), { mode: 0o755 });
  const { osImage, pcr0 } = readJson('gcp-evidence/about.json');
  const trust = ['tdx', 'gcp-tpm'].map((name) => `--root ../gcp-evidence/${name}-root.pem`).join(' ');
  writeFileSync(
    `${CLOUD}/settings.sh`,
    `DOMAIN=example.com
WORKSTATION=192.0.2.1/32
PROJECT=${CLOUD_PROJECT}
OS_IMAGE=dstack-cloud-0.6.0
IMAGE=${osImage}
KMS_IMAGE=registry.example.com/dstack-kms@sha256:${'d1'.repeat(32)}
REPLICAS='kms-1 kms-2'
VERIFY=(${trust} --collateral ../gcp-evidence/collateral.json --gcp-pcr0 ${pcr0} --accept simulated)
export A_KEY=key-a B_KEY=key-b C_KEY=key-c
. ./functions.sh
`,
  );
  const values: Record<string, string> = {
    '<project number>': CLOUD_PROJECT,
    '<domain>': 'example.com',
    '<address of DstackKms>': contract,
    8453: '31337',
  };
  for (const name of CLOUD_HOLDERS) {
    const identity = await generateIdentity();
    writeFileSync(`${BESIDE_CLOUD}/${name}.key`, `${identity}\n`);
    values[`<public key of ${name}>`] = await identityToRecipient(identity);
  }
  for (const [name, ca] of Object.entries({
    A: 'production-2/ca',
    B: 'production-2/spare-ca',
    C: 'replicated/roots/0',
  })) {
    values[`<provider ${name}>`] = `${name.toLowerCase()}.example.com`;
    values[`<root CAs of provider ${name}>`] = readFileSync(`${ca}.pem`, 'utf8').trim();
  }
  const template = readFileSync(`${CLOUD}/kms.toml`, 'utf8');
  writeFileSync(
    `${CLOUD}/kms.toml`,
    Object.entries(values).reduce((text, [word, value]) => text.replaceAll(word, value), template),
  );
}

/** The addresses of kms-1 lead to loopback. Of Phala's tool, the stand-in of the tests writes the files and deploys nothing. */
async function runInFolder(release: Checkout, ports: Ports, script: string): Promise<string> {
  const moves = Object.entries(ports).map(([port, to]) => `set -- "\${@/kms-1.example.com:${port}/127.0.0.1:${to}}"`);
  const standIn = `"${process.execPath}" "${release.root}/test/support/machine/cloud/laptop/dstack-cloud.ts"`;
  const prelude = `set -e
    curl() { ${moves.join('; ')}; command curl --noproxy '*' "$@"; }
    dstack() { ${moves.join('; ')}; "${resolve(BESIDE_CLOUD, 'dstack')}" "$@"; }
    dstack-cloud() { case $3 in fw) ;; deploy) ${standIn} -C "$2" prepare ;; *) ${standIn} "$@" ;; esac; }
    . ./settings.sh`;
  const env = { ...process.env, HOME: resolve(BESIDE_CLOUD, 'home') };
  const checked = `${prelude}\n${script.replaceAll('\n', ' &&\n')}`;
  return (await promisify(execFile)('bash', ['-c', checked], { cwd: CLOUD, env })).stdout.trim();
}

/** Imports the files that the command marks for now, until there are none, or only `most` times. */
async function takeRound(release: Checkout, chain: CloudChain, verb: string, args: string, most = 3): Promise<void> {
  for (let step = 0; step < most; step++) {
    const output = await release.dstack(`chain ${verb} ${chain.options} ${args}`, verb === 'check' ? [0, 1] : 0);
    const files = [...output.matchAll(/^#\s+(\S+\.json)\s+now\s+\(sent by/gm)].map(([, file = '']) => file);
    if (files.length === 0) return;
    for (const file of files) {
      await chain.importFile(file);
      // The next run deletes a file that has been sent.
      mkdirSync(`${BESIDE_CLOUD}/imported`, { recursive: true });
      cpSync(file, `${BESIDE_CLOUD}/imported/${10 + globSync(`${BESIDE_CLOUD}/imported/*`).length}.json`);
    }
  }
}

async function withAgent(release: Checkout, port: number, work: (socket: string) => Promise<void>): Promise<void> {
  const folder = resolve(BESIDE_CLOUD, 'agent');
  mkdirSync(folder);
  // A boot flow with a vTPM makes a CA of its own. Any CA serves here.
  const [caCert, key] = ['crt', 'key'].map((ending) => readFileSync(`on-gcp/kms-keys/tmp-ca.${ending}`, 'utf8'));
  const keys = await release.call('parseAppKeys', readFileSync('appkeys.json', 'utf8'));
  const keyProvider = { kind: 'tpm', key, pubkey: new Uint8Array(0) };
  await release.call('writeKeysFile', 'appkeys-tpm.json', { ...keys, caCert, keyProvider });
  const core = {
    keys_file: resolve('appkeys-tpm.json'),
    compose_file: resolve(CLOUD, 'kms-1/shared/app-compose.json'),
    sys_config_file: resolve('on-gcp/agent/sys-config.json'),
    platform: 'development',
    simulator: { mock_attestation_seed: readFileSync('on-gcp/seed', 'utf8').trim(), machine: 'gcp-tdx' },
    provisioning: { app_id: readJson(`${CLOUD}/kms-1/app.json`).app_id },
  };
  const listeners = {
    internal: { address: `unix:${folder}/dstack.sock` },
    'internal-v0': { enabled: false },
    'guest-api': { enabled: false },
    external: { address: '127.0.0.1', port, tls: 'off' },
  };
  writeFileSync(`${folder}/agent.json`, JSON.stringify({ default: { core }, ...listeners }));
  const isReady = (): Promise<boolean> =>
    curl(`-f http://127.0.0.1:${port}/prpc/Info?json`).then(
      () => true,
      () => false,
    );
  return release.serving(`agent --config ${folder}/agent.json`, isReady, () => work(`${folder}/dstack.sock`));
}

/** A KMS with the holders and the admin token of kms-1, on the simulated hardware and the local chain. */
async function withMachine(
  release: Checkout,
  chain: CloudChain,
  { socket, adminPort }: { readonly socket: string; readonly adminPort: number },
  work: (url: string) => Promise<void>,
): Promise<void> {
  const { backup, admin, gcp_projects, handover } = (await release.call('loadConfigFile', `${CLOUD}/kms-1/kms.toml`))
    .core;
  const core = {
    backup,
    gcp_projects,
    handover,
    admin: { ...admin, address: '127.0.0.1', port: adminPort },
    evidence: { source: 'agent', agent_address: `unix:${socket}` },
    auth_api: { type: 'chain', chain: { kms_contract: chain.contract, chain_id: 31_337, rpc_urls: [chain.url] } },
  };
  await withKms(release, { system: 'on-gcp', keys: `${BESIDE_CLOUD}/keys`, core, scheme: 'http' }, work);
}

/** Steps 8 and 9 of the guide, and the beginning of an upgrade. */
async function writeWorkload(release: Checkout, chain: CloudChain, shell: Shell): Promise<void> {
  await takeRound(release, chain, 'register', `--new-app web --any-device --safe ${CLOUD}/changes/web.json`);
  const created = await release.dstack(`chain register ${chain.options} --new-app web --any-device --json`);
  const appId = JSON.parse(created).appId.slice(2);
  appendFileSync(`${CLOUD}/web.id`, `${appId}\n`);
  const hash = await shell(`dstack-cloud new web --instance-name web --os-image $OS_IMAGE --app-id ${appId} --no-gw
    jq --arg pin "$(jq -r .ca_pubkey root-0.json)" '.key_provider_id = $pin' web/app.json > app.new && mv app.new web/app.json
    dstack-cloud -C web prepare && compose_hash web/shared/app-compose.json`);
  const version = `--app-id ${appId} --compose-hash ${hash} --safe ${CLOUD}/changes/web-1.json`;
  await takeRound(release, chain, 'register', version);
  await takeRound(release, chain, 'register', OPEN_ROUND(appId), 1);
}
