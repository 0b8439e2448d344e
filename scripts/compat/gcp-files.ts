// What releases store about platforms and Google Cloud projects since 0.6.0. The machine is simulated.
import { randomBytes } from 'node:crypto';
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { brotliDecompressSync } from 'node:zlib';
import { type Checkout, curl, readJson } from './checkout.ts';
import type { Observer } from './fleet.ts';
import { getKey, withDev } from './services.ts';
import { acceptTaggedImage } from './tagged-image.ts';

const SYSTEM = { folder: 'on-gcp', options: '--platform gcp-tdx' };
const EVIDENCE = 'gcp-evidence';
const APPLICATION = 'gcp-application';
const IMAGE = 'gcp-image';
const PROJECT = '123456789012';

export async function writeGcpFiles(release: Checkout): Promise<void> {
  const challenge = randomBytes(32).toString('hex');
  await withDev(release, SYSTEM, async ({ agentUrl, kmsUrl, kmsRoot, osImage, verification }) => {
    await curl(`-kf --create-dirs -o ${EVIDENCE}/answer.json ${agentUrl}/attestation?challenge=${challenge}`);
    await getKey(kmsUrl, 'app', {}, SYSTEM.folder);
    const about = { time: Math.floor(Date.now() / 1000), challenge, osImage, pcr0: verification.gcpPcr0[0] };
    writeFileSync(`${EVIDENCE}/about.json`, JSON.stringify(about));
    await writeApplication(release, kmsRoot, osImage);
  });
  await writeImage(release);
  // A development system renews these.
  for (const name of globSync(['*-root.pem', 'collateral.json', 'images.json'], { cwd: SYSTEM.folder }))
    cpSync(`${SYSTEM.folder}/${name}`, `${EVIDENCE}/${name}`);
  // These describe the recording machine.
  for (const name of ['env', 'services.log']) rmSync(`${SYSTEM.folder}/${name}`);
}

/** A small boot disk, and the list that an operator makes of its registers. */
async function writeImage(release: Checkout): Promise<void> {
  const disk = brotliDecompressSync(readFileSync(join(release.root, 'test/vectors/images/gcp/fat12.raw.br')));
  const { bootPartition } = await release.call(
    'readPartitionTable',
    (await release.load('ByteSource')).of('disk', disk),
  );
  const uki = (await release.call('readFatFiles', bootPartition)).get('efi/boot/bootx64.efi');
  const { sha256 } = new (await release.load('EfiProgram'))(uki).authenticode();
  mkdirSync(IMAGE);
  writeFileSync(`${IMAGE}/disk.raw`, disk);
  writeFileSync(`${IMAGE}/auth_hash.txt`, `${Buffer.from(sha256).toString('hex')}\n`);
  const measured = JSON.parse(await release.dstack(`image measure ${IMAGE} --platform gcp-tdx --json`));
  writeFileSync(`${IMAGE}/images.json`, JSON.stringify(measured.known_measurements, null, 2));
}

/** Its id is chosen, and so is in its `app-compose.json` too. */
async function writeApplication(release: Checkout, kmsRoot: string, osImage: string): Promise<void> {
  mkdirSync(APPLICATION);
  cpSync('project/compose.yaml', `${APPLICATION}/compose.yaml`);
  const settings = `[production]
root_ca = "${kmsRoot}"
os_images = ["${osImage}"]
platforms = ["gcp-tdx", "tdx"]
gcp_projects = ["${PROJECT}"]
`;
  writeFileSync(`${APPLICATION}/dstack-app.toml`, settings);
  await release.dstack(`init ${APPLICATION}/compose.yaml --new-id`);
}

export async function readGcpFiles(checkout: Checkout, observer: Observer): Promise<void> {
  const { time, challenge, osImage, pcr0 } = readJson(`${EVIDENCE}/about.json`);
  const trust = `--root ${EVIDENCE}/tdx-root.pem --root ${EVIDENCE}/gcp-tpm-root.pem --collateral ${EVIDENCE}/collateral.json`;
  const image = `--os-image ${osImage} --known-measurements ${EVIDENCE}/images.json --gcp-pcr0 ${pcr0}`;
  const evidence = `${EVIDENCE}/answer.json --at ${time} --challenge ${challenge} ${trust} ${image} --accept simulated,any-application,unpinned-kms`;
  const { checks, imageVouchedBy } = await observer.command('verify', `${evidence} --gcp-project ${PROJECT}`);
  for (const { name, tier } of checks) observer.value(`verdict on GCP, ${name}`, tier);
  observer.value('verdict on GCP, imageVouchedBy', imageVouchedBy);
  await observer.command('verify', `${evidence} --gcp-project 1`, 1);

  const { notes: _, assumptions: __, ...measured } = await observer.command('image measure --platform gcp-tdx', IMAGE);
  observer.value('image measure for GCP', measured);
  observer.value(
    'registers for GCP',
    (await checkout.load('IMAGES_FORMAT')).understand(readJson(`${IMAGE}/images.json`)),
  );

  const records = (await checkout.dstack(`audit export ${SYSTEM.folder}/kms-keys/audit`)).trim().split('\n');
  observer.value(
    'audit log on GCP',
    records.map((line) => JSON.parse(line)),
  );
  await withDev(checkout, SYSTEM, async ({ kmsUrl }) => {
    observer.value('the key of a development folder on GCP', (await getKey(kmsUrl, 'app', {}, SYSTEM.folder)).key);
  });

  const expected = await checkout.call('parseExpectFile', readFileSync(`${APPLICATION}/expect.json`));
  observer.value('expect.json with platforms', expected);
  acceptTaggedImage(APPLICATION);
  const { written } = await observer.command('init', `${APPLICATION}/compose.yaml`);
  observer.value('files that init writes again after --new-id', written.length);
}
