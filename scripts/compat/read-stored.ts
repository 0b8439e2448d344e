import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { type Checkout, curl, readJson, type Untyped } from './checkout.ts';
import { readContractFleet, UNDER_CONTRACT } from './contract-fleet.ts';
import { typesIn, valuesIn } from './facts.ts';
import { type Observer, readFleet } from './fleet.ts';
import { readGcpFiles } from './gcp-files.ts';
import { ON_GOOGLE, readGcpFleet } from './gcp-fleet.ts';
import { readLogCompanions } from './log-companions.ts';
import { readOperatorFiles } from './operator-files.ts';
import { readPeerRecords } from './peer-records.ts';
import { readPolicyDatabase } from './policy-database.ts';
import { readPolicyRevisions } from './policy-revisions.ts';
import { POLICY_SETUP, readPolicySetup } from './policy-setup.ts';
import { readOutage } from './fleet-outage.ts';
import { readCloudFolder } from './read-cloud-folder.ts';
import { readFleetFolders } from './read-fleet-folders.ts';
import { readRevocations } from './revocations.ts';
import { AGENT, cachedImage, DEV, getKey, ROOTS, withDev, withKms, withRotatedKms } from './services.ts';
import { readUnsentLeak } from './unsent-leak.ts';
import { recoverWorkstation } from './workstation.ts';

/** What a version read from the stored files, and the JSON fields and metrics that it showed meanwhile. */
export type Observed = Readonly<Record<'stored' | 'json' | 'metrics', string[]>>;

export async function inTemporaryFolder(work: () => Promise<void>): Promise<void> {
  const [before, folder] = [process.cwd(), mkdtempSync(join(tmpdir(), 'dstack-compat-'))];
  process.chdir(folder);
  try {
    await work();
  } finally {
    process.chdir(before);
    rmSync(folder, { recursive: true });
  }
}

export function inCopyOf(archive: string, work: () => Promise<void>): Promise<void> {
  return inTemporaryFolder(() => {
    execFileSync('tar', ['--no-same-owner', '-xzf', archive]);
    return work();
  });
}

/** Opens a copy of the stored files. Evidence and collateral are judged at the time of the recording, so none expires. */
export async function readStored(checkout: Checkout, archive: string): Promise<Observed> {
  const reader = new Reader(checkout);
  const { observer } = reader;
  // Each part is read if its first file is there, since earlier releases stored less.
  const parts: [file: string, read: () => Promise<void>][] = [
    ['appkeys.json', () => reader.agentFiles()],
    ['collateral-cache', () => reader.caches()],
    ['dev', () => reader.auditLogs()],
    ['dev', () => reader.developmentFolder()],
    ['rotated', () => reader.keyDirectories()],
    ['report.json', () => readOperatorFiles(checkout, observer)],
    ['fleet', () => readFleet(checkout, observer)],
    ['revoked-cache', () => readRevocations(observer)],
    ['behind-peer', () => readPeerRecords(checkout, observer)],
    ['growing', () => readLogCompanions(checkout, observer)],
    ['numbered', () => readPolicyRevisions(checkout, observer)],
    ['database', () => readPolicyDatabase(checkout, observer)],
    ['on-gcp', () => readGcpFiles(checkout, observer)],
    ['holder', () => recoverWorkstation(checkout, observer)],
    ['replicated', () => readFleetFolders(checkout, observer)],
    ['unsent', () => readUnsentLeak(checkout, observer)],
    ['outage', () => readOutage(checkout, observer)],
    ['cloud', () => readCloudFolder(checkout, observer)],
    [POLICY_SETUP, () => readPolicySetup(observer)],
    [UNDER_CONTRACT, () => readContractFleet(checkout, observer)],
    [ON_GOOGLE, () => readGcpFleet(checkout, observer)],
  ];
  const failures: string[] = [];
  await inCopyOf(archive, async () => {
    for (const [file, read] of parts)
      if (existsSync(file)) await read().catch((error: Error) => failures.push(`${file}: ${error.stack}`));
  });
  if (failures.length > 0) throw new Error(failures.join('\n\n'));
  return reader.observed;
}

const digest = (content: string | Uint8Array): string => createHash('sha256').update(content).digest('hex');

class Reader {
  readonly observed: Observed = { stored: [], json: [], metrics: [] };
  readonly observer: Observer = {
    value: (source, value) => this.#read(source, value),
    command: (name, args, status) => this.#command(name, args, status),
  };
  readonly #checkout: Checkout;

  constructor(checkout: Checkout) {
    this.#checkout = checkout;
  }

  async agentFiles(): Promise<void> {
    const parsers = {
      'appkeys.json': 'parseAppKeys',
      'appkeys-rotated.json': 'parseAppKeys',
      'runtime_events.log': 'parseRuntimeLog',
    };
    for (const [file, parser] of Object.entries(parsers))
      this.#read(file, await this.#checkout.call(parser, readFileSync(file, 'utf8')));
    // Releases before 0.4.0 stored none of these.
    for (const file of globSync('appkeys-{sev-snp,tpm,epochs-unknown,declared}.json'))
      this.#read(file, await this.#checkout.call('parseAppKeys', readFileSync(file, 'utf8')));
    for (const proofKeyFile of globSync('proof-key.json')) {
      const log = await this.#checkout.load('SILENT');
      this.#read(proofKeyFile, await this.#checkout.call('proofKeyOfThisBoot', { proofKeyFile, log }));
    }
    for (const file of globSync('expect-more.json'))
      this.#read(file, await this.#checkout.call('parseExpectFile', readFileSync(file)));
  }

  async caches(): Promise<void> {
    const { time, challenge } = readJson('about.json');
    const evidence = `evidence/answer.json --at ${time} --gpus 1 --challenge ${challenge} ${ROOTS} --accept simulated`;
    const [image] = Object.keys(readJson('evidence/images.json'));
    const expected = `--compose dev/agent/app-compose.json --os-image ${image} --known-measurements evidence/images.json`;
    for (const source of ['evidence/collateral.json', 'collateral-cache']) {
      const { checks } = await this.#command('verify', `${evidence} ${expected} --collateral ${source}`);
      for (const { name, tier } of checks) this.#read(`verdict with ${source}, ${name}`, tier);
    }
    await this.#command('verify', `${evidence} --collateral collateral-cache --app-id ${'00'.repeat(20)}`, 1);
    for (const file of ['published.json', 'imported.json']) {
      const store = await this.#checkout.call('createCertificateStore', 'collateral-cache', file);
      for (const { kind, url, body } of await store.load()) this.#read(`${file} ${kind} ${url}`, digest(body));
    }
    this.#read('image cache', await cachedImage(this.#checkout, null));
    const machine = `image --cpus 1 --memory 2G --compose image/app-compose.json --key-provider-id ${'00'.repeat(32)}`;
    await this.#command('image measure', machine);
    const events = 'system-preparing,app-id,compose-hash,instance-id,boot-mr-done,key-provider,storage-fs,system-ready';
    // Releases up to 0.8 assumed such a host.
    writeFileSync('hotplug.json', '{"hotplug_off":false}');
    const stated = `${events} ${machine} --vm-config hotplug.json`;
    this.#read('image measure', await this.#command('image measure --events', stated));
  }

  async auditLogs(): Promise<void> {
    this.#read('peers.json', await (await this.#checkout.call('checkpointFile', 'dev/kms-keys/audit')).load());
    for (const log of ['dev/kms-keys/audit', 'rotated/audit']) {
      const lines = (await this.#checkout.dstack(`audit export ${log}`)).trim().split('\n');
      this.#read(
        log,
        lines.map((line) => JSON.parse(line)),
      );
    }
  }

  async developmentFolder(): Promise<void> {
    await withDev(this.#checkout, DEV, async (system) => {
      const { kmsUrl, appId, composeHash } = this.#fields('system.json', system);
      const agent = `--endpoint ${resolve('dev/agent/dstack.sock')}`;
      const { key } = await this.#command('key get', `a ${agent}`);
      const meta = JSON.parse(await curl(`-kf ${kmsUrl}/prpc/GetMeta?json`));
      this.#read('development folder', { appId, composeHash, key, root: meta.k256_pubkey });
      this.#read('bootstrap-info.json', digest(meta.bootstrap_info.attestation));
      // First, because `status` has an SVID issued, and `audit tail` below must find the release of a key.
      for (const name of ['status', 'info', 'quote']) await this.#command(name, agent);
      for (const client of ['app', 'unlisted']) await getKey(kmsUrl, client);
      for (const name of ['check', 'status', 'reload', 'refused'])
        await this.#command(`kms ${name}`, '--config dev/kms.toml');
      await this.#command('kms drain', '--config dev/kms.toml --undo');
      await this.#command('config check', 'agent dev/dstack.toml');
      const trust = '--root dev/tdx-root.pem --collateral dev/collateral.json';
      await this.#command('doctor', `--config dev/dstack.toml ${agent} ${trust} --report new-report.json`);
      this.#fields("the doctor's report", readJson('new-report.json'));
      this.#metrics('agent', await curl(`-f ${AGENT}/metrics`));
      this.#metrics('kms', await curl(`-kf ${kmsUrl}/metrics`));
    });
    // The log now has records of both versions.
    await this.#command('audit verify', 'dev/kms-keys/audit --checkpoint dev/kms-keys/audit/peers.json');
    await this.#command('audit tail', 'dev/kms-keys/audit --lines 1');
  }

  async keyDirectories(): Promise<void> {
    await withRotatedKms(this.#checkout, async (url) => {
      this.#read('rotated keys, current', await getKey(url, 'app'));
      this.#read('rotated keys, first', await getKey(url, 'app', { root_epoch: 0, app_epoch: 0 }));
    });
    await this.#checkout.dstack('audit verify rotated/audit');
    const core = {
      auth_api: { type: 'file', file: { path: resolve('policy.json') } },
      handover: 'window',
    };
    await withKms(this.#checkout, { keys: 'committed', core }, async (url) => {
      for (const client of ['app', 'other-app', 'declared', 'unlisted']) {
        const { key, code } = await getKey(url, client);
        this.#read(`committed keys under policy.json, ${client}`, key ?? code);
      }
      await this.#command('kms handover', '--config running-kms.json --minutes 1');
    });
    // Keys that were never committed are discarded, and the KMS can be bootstrapped.
    writeFileSync('first-policy.json', JSON.stringify({ ...readJson('policy.json'), apps: {} }));
    const first = { auth_api: { type: 'file', file: { path: resolve('first-policy.json') } } };
    await withKms(this.#checkout, { keys: 'staged', core: first, scheme: 'http' }, async (url) => {
      this.#fields('onboard /status.json', JSON.parse(await curl(`-f ${url}/status.json`)));
      await this.#command('kms bootstrap', url);
      await this.#command('kms finish', url);
    });
  }

  async #command(name: string, args: string, status = 0): Promise<Untyped> {
    const output = await this.#checkout.dstack(`${name} ${args} --json`, status);
    return this.#fields(`dstack ${name} (exit ${status})`, JSON.parse(output));
  }

  #fields(source: string, value: Untyped): Untyped {
    this.observed.json.push(...typesIn(`${source} $`, value));
    return value;
  }

  #read(source: string, value: unknown): void {
    this.observed.stored.push(...valuesIn(source, value));
  }

  #metrics(service: string, text: string): void {
    for (const [, name, type] of text.matchAll(/^# TYPE (\w+) (\w+)/gm))
      this.observed.metrics.push(`${service} ${name}: ${type}`);
    for (const [, name, labels = ''] of text.matchAll(/^(\w+)\{(.*)\}/gm))
      for (const [, label] of labels.matchAll(/(\w+)="/g))
        this.observed.metrics.push(`${service} ${name} has label ${label}`);
  }
}
