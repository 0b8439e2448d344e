// What releases store since 0.3.0, beside the files of the fleet.
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { type Checkout, readJson } from './checkout.ts';
import type { Observer } from './fleet.ts';
import { DEV, ROOTS, withDev } from './services.ts';
import { acceptTaggedImage } from './tagged-image.ts';

const PROJECT = 'configured';
const SETTINGS = `${PROJECT}/dstack-app.toml`;
const LOCK = `${PROJECT}/dstack-app.lock`;
const SCRIPT_SETTING = 'pre_launch_script = "pre-launch.sh"\n';

export async function writeOperatorFiles(release: Checkout): Promise<void> {
  await withDev(release, DEV, async ({ agentSocket, kmsRoot, osImage }) => {
    const trust = '--root dev/tdx-root.pem --collateral dev/collateral.json';
    await release.dstack(`doctor --config dev/dstack.toml --endpoint ${agentSocket} ${trust} --report report.json`);
    await writeProject(release, kmsRoot, osImage);
  });
  await writePckCache(release);
  const more = { devices: ['de'.repeat(32)], mrAggregated: ['a9'.repeat(32)], minimumTcbEvaluationNumber: 17 };
  writeFileSync('expect-more.json', JSON.stringify({ ...readJson(`${PROJECT}/expect.json`), ...more }));
}

export async function readOperatorFiles(checkout: Checkout, observer: Observer): Promise<void> {
  const report = readJson('report.json');
  const verdicts = {
    "the doctor's report": `report.json --collateral report.json --at ${report.at} --report-data ${report.report_data}`,
    'the PCK cache': `evidence/no-chain.bin --collateral collateral-cache --at ${report.at}`,
  };
  // Only the evidence and its collateral were stored.
  const accepted = 'simulated,recording,any-application,any-os-image,unpinned-kms';
  for (const [source, args] of Object.entries(verdicts)) {
    const { checks } = await observer.command('verify', `${args} ${ROOTS} --accept ${accepted}`);
    for (const { name, tier } of checks) observer.value(`verdict with ${source}, ${name}`, tier);
  }

  const keys = { certDir: 'fleet/kms-keys', persist: true, audit: {} };
  const { record, revision } = await checkout.call('readServedRecord', keys);
  observer.value('served-epochs.json', { ...record, appEpochs: [...record.appEpochs], revision });
  const RetentionClock = await checkout.load('RetentionClock');
  observer.value('retention.json', await new RetentionClock('expired-audit', () => 0).read(Infinity));

  acceptTaggedImage(PROJECT);
  const { written } = await observer.command('init', `${PROJECT}/compose.yaml`);
  observer.value('files that init writes again from dstack-app.toml', written.length);
  // Only the lock says that the script came from a setting, and so goes with it.
  writeFileSync(SETTINGS, readFileSync(SETTINGS, 'utf8').replace(SCRIPT_SETTING, ''));
  await checkout.dstack(`init ${PROJECT}/compose.yaml --force`);
  for (const file of [`${PROJECT}/app-compose.json`, LOCK])
    observer.value(`${file} without a setting`, readFileSync(file, 'utf8'));
}

async function writeProject(release: Checkout, kmsRoot: string, osImage: string): Promise<void> {
  mkdirSync(PROJECT);
  cpSync('project/compose.yaml', `${PROJECT}/compose.yaml`);
  writeFileSync(`${PROJECT}/pre-launch.sh`, 'echo größe\n');
  const settings = `gateway_enabled = true
public_logs = true
public_sysinfo = true
public_tcbinfo = false
allowed_envs = ["REGISTRY_PASSWORD", "PORT: int(1..=1024)?"]
storage_fs = "ext4"
key_provider = "kms"
no_instance_id = false
secure_time = false

[production]
kms_url = "https://kms.example.com:8000"
root_ca = "${kmsRoot}"
os_images = ["${osImage}"]
`;
  writeFileSync(SETTINGS, SCRIPT_SETTING + settings);
  await release.dstack(`init ${PROJECT}/compose.yaml`);
}

/** Moves the PCK chain of a quote into the cache, and leaves an encrypted platform id in its place. */
async function writePckCache(release: Checkout): Promise<void> {
  const { platform } = await release.call('decodeAttestation', Buffer.from(readJson('report.json').attestation, 'hex'));
  const quote = Buffer.from(platform.quote);
  const { signedRegion, auth } = await release.call('parseQuote', quote);
  const PckDirectory = await release.load('PckDirectory');
  await new PckDirectory('collateral-cache').write({
    qeId: quote.toString('hex', 28, 44).toUpperCase(),
    pem: await release.call('plainChain', Buffer.from(auth.certification.data).toString().replaceAll('\0', '')),
  });
  const { cpuSvn, pceSvn, pceId } = await release.load('DEVELOPMENT_MACHINE');
  const start = quote.indexOf(auth.certification.data);
  const bare = Buffer.concat([quote.subarray(0, start), Buffer.alloc(384, 1), cpuSvn, Buffer.of(pceSvn, 0), pceId]);
  bare.writeUInt16LE(3, start - 6);
  // The lengths of the signature data, of the QE's part in it, and of the certification data in that.
  for (const at of [signedRegion.length, signedRegion.length + 134, start - 4])
    bare.writeUInt32LE(bare.length - at - 4, at);
  writeFileSync('evidence/no-chain.bin', bare);
}
