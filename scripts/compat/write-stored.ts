import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { type Checkout, curl, readJson, type Untyped } from './checkout.ts';
import { writeContractFleet } from './contract-fleet.ts';
import { writeOutage } from './fleet-outage.ts';
import { writeFleet } from './fleet.ts';
import { writeGcpFiles } from './gcp-files.ts';
import { writeGcpFleet } from './gcp-fleet.ts';
import { writeGrowth } from './log-companions.ts';
import { writeOperatorFiles } from './operator-files.ts';
import { writePeerRecords } from './peer-records.ts';
import { writePolicyDatabase } from './policy-database.ts';
import { writePolicyRevisions } from './policy-revisions.ts';
import { writePolicySetup } from './policy-setup.ts';
import { writeRevocations } from './revocations.ts';
import { cachedImage, DEV, getKey, ROOTS, withDev, withRotatedKms } from './services.ts';
import { writeUnsentLeak } from './unsent-leak.ts';
import { writeShare } from './workstation.ts';
import { writeFleetFolders } from './write-fleet-folders.ts';

/** Has a release write each of its stored formats into the working directory. All evidence is simulated. */
export async function writeStored(release: Checkout): Promise<void> {
  const challenge = randomBytes(32).toString('hex');
  const meta = await withDev(release, DEV, async ({ agentUrl, kmsUrl }) => {
    await curl(`-kf --create-dirs -o evidence/answer.json ${agentUrl}/attestation?challenge=${challenge}&gpus=true`);
    for (const client of ['app', 'other-app']) await getKey(kmsUrl, client);
    return curl(`-kf ${kmsUrl}/prpc/GetMeta?json`);
  });
  // A development system renews these, so the tests that judge at the time of the recording get copies.
  for (const name of globSync(['*-root.pem', 'collateral.json', 'images.json'], { cwd: 'dev' }))
    cpSync(join('dev', name), join('evidence', name));
  cpSync(join(release.root, 'test/vectors/images/image'), 'image', { recursive: true });
  const imageHash = createHash('sha256').update(readFileSync('image/sha256sum.txt')).digest('hex');
  const rootEpochHash = await writeKeyDirectories(release);
  writeFileSync(
    'about.json',
    JSON.stringify({ time: Math.floor(Date.now() / 1000), challenge, imageHash, rootEpochHash }),
  );
  await withRotatedKms(release, (url) => getKey(url, 'app'));
  await writePeers(release, meta);
  await writeCaches(release);
  await writeAgentFiles(release);
  writePolicy();
  await writeFleet(release);
  await writeOperatorFiles(release);
  await writeRevocations(release);
  await writePeerRecords(release);
  await writeGrowth(release);
  await writeGcpFiles(release);
  await writePolicySetup(release);
  await writeFleetFolders(release);
  await writeUnsentLeak(release);
  await writeOutage(release);
  await writeContractFleet(release);
  await writeGcpFleet(release);
  await writeShare(release);
  await writePolicyRevisions(release);
  await writePolicyDatabase(release);
  // These describe the recording machine.
  for (const name of ['dev/env', 'dev/services.log', 'running-kms.json']) rmSync(name);
  writeFileSync('report.json', readFileSync('report.json', 'utf8').replace(/(?<="kernel": ")[^"]+/, '6.12.0'));
  for (const lock of globSync(['**/.lock', '*/.fleet.lock']))
    writeFileSync(lock, readFileSync(lock, 'utf8').replace(/ \S+/, ' localhost'));
}

/** A directory with two root epochs, and what a crash leaves before and after the commit of a bootstrap. */
async function writeKeyDirectories(release: Checkout): Promise<string> {
  const native = await release.call('loadNative');
  const withStore = async (
    path: string,
    work: (store: Untyped) => Promise<unknown>,
    observe?: (step: string) => void,
  ): Promise<unknown> => {
    const options = {
      lockFile: (request: unknown) => native.lockFile(request),
      waitMs: 1,
      warn: console.warn,
      observe,
    };
    const store = await release.call('createDiskKeyStore', path, options);
    return work(store).finally(() => store.close());
  };
  const stored = await withStore('dev/kms-keys', (store) => store.load());
  const snapshot = (step: string): void => {
    if (/^rename .*\.bootstrap-committed$/.test(step)) cpSync('crashing', 'staged', { recursive: true });
    if (/^rename .*rpc\.key$/.test(step)) cpSync('crashing', 'committed', { recursive: true });
  };
  await withStore('crashing', (store) => store.create(stored), snapshot);
  rmSync('crashing', { recursive: true });

  const now = Date.now() / 1000;
  const first = await release.call('loadRootKeys', stored);
  const second = {
    ...(await release.call('generateRootKeys', randomBytes, now)),
    tmpCa: first.tmpCa,
    tmpCaKey: first.tmpCaKey,
  };
  const both = await release.call('storedKeySet', second, {
    domain: 'localhost',
    evidence: null,
    info: null,
    earlier: [first],
    now,
  });
  await withStore('rotated', (store) => store.create(both));
  return release.call('rootEpochHash', [first, second]);
}

async function writePeers(release: Checkout, meta: string): Promise<void> {
  const fields = (await release.load('JsonFields')).parse(meta, 'GetMeta', null, Error);
  const checkpoint = await release.call('readCheckpoint', fields.object('audit_checkpoint'));
  await (await release.call('checkpointFile', 'dev/kms-keys/audit')).save({ checkpoints: [checkpoint], broken: [] });
}

async function writeCaches(release: Checkout): Promise<void> {
  mkdirSync('collateral-cache', { recursive: true });
  await release.dstack(
    `collateral import evidence/collateral.json --cache-dir collateral-cache --certificate-host *.development.invalid ${ROOTS}`,
  );
  const imported = await release.call('createCertificateStore', 'collateral-cache', 'imported.json');
  const published = await release.call('createCertificateStore', 'collateral-cache', 'published.json');
  await published.save(await imported.load());

  const archive = execFileSync('tar', ['-cz', ...globSync('*', { cwd: 'image' })], { cwd: 'image' });
  const server = createServer((_request, response) => response.end(archive)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  await cachedImage(release, `http://127.0.0.1:${(server.address() as AddressInfo).port}/`).finally(() =>
    server.close(),
  );
}

async function writeAgentFiles(release: Checkout): Promise<void> {
  const keys = {
    diskCryptKey: randomBytes(32),
    envCryptKey: randomBytes(32),
    k256Key: randomBytes(32),
    k256Signature: randomBytes(65),
    gatewayAppId: 'any',
    caCert: 'root certificate',
    keyProvider: {
      kind: 'kms',
      url: 'https://kms.example/prpc',
      pubkey: randomBytes(91),
      tmpCaKey: 'key',
      tmpCaCert: 'certificate',
    },
  };
  await release.call('writeKeysFile', 'appkeys.json', keys);
  await release.call('writeKeysFile', 'appkeys-rotated.json', { ...keys, rootEpoch: 1, appEpoch: 2 });
  await release.call('writeKeysFile', 'appkeys-epochs-unknown.json', { ...keys, epochsUnknown: true });
  await release.call('writeKeysFile', 'appkeys-declared.json', { ...keys, declaredKeys: ['a', 'größe'] });
  await release.call('writeKeysFile', 'appkeys-sev-snp.json', {
    ...keys,
    keyProvider: { kind: 'sev-snp', key: 'key' },
  });
  await release.call('storeProofKey', 'proof-key.json', { ...keys, rootEpoch: 1, appEpoch: 2 });
  const line = await release.load('formatRuntimeLogLine');
  writeFileSync(
    'runtime_events.log',
    [1, 2].map((version) => line({ event: 'größe', payload: randomBytes(20), version })).join(''),
  );
}

/** Operators write this format: the development policy, with every other field added. */
function writePolicy(): void {
  const policy = readJson('dev/policy.json');
  const [, otherApp] = Object.values<object>(policy.apps);
  const hashes = [`0x${'AB'.repeat(32)}`];
  Object.assign(otherApp ?? {}, {
    devices: hashes,
    allowAnyDevice: false,
    osImages: hashes,
    launchTickets: hashes,
    declaredKeys: ['a'],
    enforceDeclaredKeys: true,
    platforms: ['tdx', 'gcp-tdx'],
    gcpProjects: ['123456789012'],
    minimumGpus: 1,
    minimumGpuDriver: '550.90.07',
    minimumGpuVbios: '96.00.9F.00.01',
  });
  const address = `0x${'12'.repeat(20)}`;
  const general = {
    gatewayAppId: 'any',
    kmsContractAddr: address,
    chainId: 1,
    appImplementation: address,
    allowedTcbStatuses: ['UpToDate', 'SWHardeningNeeded'],
    allowedAdvisoryIds: ['INTEL-SA-00615'],
  };
  writeFileSync(
    'policy.json',
    JSON.stringify({ ...general, ...policy, kms: { ...policy.kms, devices: hashes, platforms: ['tdx'] } }, null, 2),
  );
}
