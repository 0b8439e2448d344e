import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterAll, afterEach, describe, expect, it, onTestFinished } from 'vitest';
import { createKmsApp } from '../../../src/app/kms/kms.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import type { CommandIo } from '../../../src/cli/command-io.ts';
import { ownShare } from '../../../src/cli/kms/backup/inputs.ts';
import { restoreKms, type RestoreOptions } from '../../../src/cli/kms/backup/restore.ts';
import { verifyBackupFile } from '../../../src/cli/kms/backup/verify.ts';
import { hex, readHex } from '../../../src/lib/encoding/hex.ts';
import { generateAgeKey } from '../../../src/kms/backup/age.ts';
import { type Backup, readBackup, writeBackup } from '../../../src/kms/backup/backup-file.ts';
import { sealBackup } from '../../../src/kms/backup/seal.ts';
import { encryptShare, restoreReportData } from '../../../src/kms/backup/share-transport.ts';
import { aggregatedMeasurement } from '../../../src/attestation/wire/aggregated-measurement.ts';
import { NOTHING_SERVED } from '../../../src/kms/epochs/served-epochs.ts';
import { generateRootKeys, storedKeySet } from '../../../src/kms/roots/generate-keys.ts';
import { createMachine, type MachineName } from '../../../src/simulator/machines.ts';
import { createDevelopmentCollateral } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { pccsAnswer } from '../../support/attestation/pccs-answers.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import {
  attestedClient,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  machineOf,
  NOW,
  SEED,
  testApp,
} from '../../support/development-kms.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { keyDirectory } from '../../support/key-directory.ts';
import { requireProgram } from '../../support/require-program.ts';
import { post, serving } from '../../support/kms/onboard-client.ts';
import { type Started, stopAll, stops } from '../../support/kms/replicas.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { callAdmin } from '../../support/kms/admin-client.ts';
import { eitherCall } from '../../support/kms/either-call.ts';

const folder = mkdtempSync(join(tmpdir(), 'holders-'));
const at = (name: string): string => join(folder, name);
const vendor = createWorkspace().directory;
const holders = await Promise.all(
  ['a', 'b', 'c', 'd', 'e'].map(async (name) => {
    const identity = name === 'e' ? (await generateAgeKey()).identity : await generateX25519Identity();
    writeFileSync(at(name), `# key of ${name}\r\n${identity}\r\n`);
    return { name, recipient: await identityToRecipient(identity) };
  }),
);
const policy = { threshold: 3, holders };
const newRoot = () => generateRootKeys(randomBytes, NOW);
const [first, second, third, foreign] = [newRoot(), newRoot(), newRoot(), newRoot()];
const roots = [first, second, third];
const seal = (some = roots, to = policy): Promise<Backup> =>
  sealBackup(
    { tmpCaKey: third.tmpCaKey, roots: some },
    to,
    { random: randomBytes, now: NOW },
    { served: NOTHING_SERVED, domain: '' },
  );
const backup = await seal();
const [application, machine] = [testApp('application'), machineOf(testApp('kms'))];
const measurementOf = async (source: EvidenceSource): Promise<string> =>
  hex(aggregatedMeasurement(encodeAttestation(await source.attest(new Uint8Array(64)))));
const measurement = await measurementOf(machine);
const io: CommandIo = { readFile: async (path) => readFileSync(path), now: clock, out() {}, err() {} };

afterEach(stopAll);
afterAll(() => [folder, vendor].forEach((path) => rmSync(path, { recursive: true })));

async function start(keys: 'empty' | 'with keys', core = {}, rules = {}, now = clock): Promise<Started> {
  const workspace = createWorkspace();
  onTestFinished(() => rmSync(workspace.directory, { recursive: true, force: true }));
  const entry = { composeHashes: [hex(application.composeHash)], allowAnyDevice: true, currentAppEpoch: 1 };
  const registered = {
    osImages: [hex(IMAGE)],
    kms: { mrAggregated: [measurement], allowAnyDevice: true },
    apps: { [hex(application.appId)]: entry },
    rootEpochs: backup.roots,
    currentRootEpoch: 2,
  };
  writeFileSync(workspace.policyFile, JSON.stringify({ ...registered, ...rules }));
  if (keys === 'with keys') {
    const store = keyDirectory(workspace.keys);
    const options = { domain: 'localhost', evidence: null, info: null, earlier: [first, second], now: NOW };
    await store.create(await storedKeySet(third, options));
    await store.close();
  }
  const config = configOf(workspace, { backup: policy, expected_root: hex(first.k256.publicKey), ...core });
  const app = createKmsApp(config, { clock: now, evidence: machine });
  stops.push(() => app.stop(500));
  await app.start();
  return { app, workspace, port: portOf(app) };
}

const adminOf = ({ workspace }: Started): string => `unix:${join(workspace.directory, 'admin.sock')}`;
const keyFiles = ({ workspace }: Started): string[] => readdirSync(workspace.keys).filter((name) => name !== '.lock');

function fileOf(content: Backup): string {
  const path = at(`${hex(randomBytes(8))}.json`);
  writeFileSync(path, writeBackup(content));
  return path;
}

/** `dstack kms restore`, in this process. */
async function send({ port }: { port: number }, name: string, more: Partial<RestoreOptions> = {}): Promise<unknown> {
  const options = {
    backup: fileOf(backup),
    identity: at(name),
    measurement,
    acceptTcbStatus: [],
    acceptAdvisory: [],
    collateral: join(vendor, 'collateral.json'),
    root: [join(vendor, 'tdx-root.pem')],
    pccs: [],
    certificateHost: [],
    amdKds: 'http://kds.invalid',
    ...more,
  };
  return (await restoreKms(`127.0.0.1:${port}`, options, io)).json;
}

async function restoreKey({ port }: Started): Promise<string> {
  return String((await post(port, 'GetRestoreKey', { challenge: '00'.repeat(32) })).body['recipient']);
}

async function keysOfEveryEpoch({ app }: Started): Promise<unknown[]> {
  const client = await attestedClient(await serving(app), machineOf(application));
  expect((await client.call('GetMeta')).json()['backup']).toEqual(policy);
  const keys = [(await client.call('GetTempCaCert')).json()['temp_ca_key']];
  for (const root of [0, 1, 2])
    for (const epoch of [0, 1]) {
      const answer = (await client.call('GetAppKey', { api_version: 1, root_epoch: root, app_epoch: epoch })).json();
      keys.push(...['disk_crypt_key', 'env_crypt_key', 'k256_key', 'sealed_env_key'].map((name) => answer[name]));
    }
  client.close();
  return keys;
}

it('3 of 5 holders restore the same keys in every epoch, and 2 restore nothing', async () => {
  const lost = await start('with keys');
  const before = await keysOfEveryEpoch(lost);
  expect(new Set(before).size).toBe(25);
  const save = ['kms', 'backup', '--admin', adminOf(lost), '--output', at('saved.json'), '--json'];
  const { id } = JSON.parse((await dstack(save)).stdout.toString()) as { id: string };
  expect(statSync(at('saved.json')).mode & 0o777).toBe(0o600);
  expect(await dstack(save)).toMatchObject({ status: 2, stderr: expect.stringContaining('exists') });
  await lost.app.stop(500);
  const log = readdirSync(join(lost.workspace.keys, 'audit'), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => readFileSync(join(parentPath, name), 'utf8').split('\0', 1)[0])
    .join('');
  expect(log).toContain(`"event":"start","backup":${JSON.stringify(policy)}`);
  expect(log.replace(/"latestRootEpochHash":"[0-9a-f]{64}",/, '')).toContain(
    `"backup":${JSON.stringify({ id, latestRootEpoch: 2, ...policy })}`,
  );
  rmSync(lost.workspace.directory, { recursive: true });

  const kms = await start('empty');
  const address = `127.0.0.1:${kms.port}`;
  const trust = ['--root', join(vendor, 'tdx-root.pem'), '--collateral', join(vendor, 'collateral.json')];
  const restore = (name: string) =>
    dstack(
      ['kms', 'restore', address, '--backup', at('saved.json'), '-i', '-', '--measurement', measurement, ...trust],
      { input: readFileSync(at(name), 'utf8') },
    );
  await restore('e');
  const two = await restore('b');
  expect([two.status, two.stdout.toString()]).toEqual([1, expect.stringMatching(/2 of 3: e, b.\nNothing is restored/)]);
  expect(await dstack(['kms', 'finish', address])).toMatchObject({ status: 1 });
  expect(keyFiles(kms)).toEqual([]);

  expect(await restore('d')).toMatchObject({ status: 0 });
  expect(await dstack(['kms', 'finish', address])).toMatchObject({ status: 0 });
  expect(await keysOfEveryEpoch(kms)).toEqual(before);
}, 120_000);

it('a restored KMS knows the served epochs, and names lost records and other settings', async () => {
  const admin = eitherCall({ config: null, address: adminOf(await start('with keys')), token: null });
  const whole = readBackup(String((await admin('CreateBackup'))['backup']));
  const { served = '', ...stripped } = whole;
  const verify = (file: Backup) => verifyBackupFile(fileOf(file), { expectedRoot: hex(first.k256.publicKey) }, io);
  expect((await verify(whole)).json).toMatchObject({ domain: 'localhost' });
  await expect(admin('Acknowledge', { backup: writeBackup(stripped) })).rejects.toThrow('has lost its record');
  await expect(verify(stripped)).rejects.toThrow('has lost its record');
  await expect(verify({ ...whole, served: served.replace(':1}', ':0}') })).rejects.toThrow('not the signed one');

  const restore = async (rules: object, firstFile: Backup, domain: string, core = {}) => {
    const kms = await start('empty', core, rules);
    await send(kms, 'a', { backup: fileOf(firstFile) });
    await send(kms, 'b', { backup: fileOf(stripped) });
    const { warnings = [] } = (await send(kms, 'e', { backup: fileOf(stripped), domain })) as { warnings?: string[] };
    await post(kms.port, 'Finish', {});
    await serving(kms.app);
    const { problems } = await eitherCall({ config: null, address: adminOf(kms), token: null })('ListRootEpochs');
    return { kms, warnings, error: String(problems) };
  };
  const apps = { [hex(application.appId)]: { composeHashes: [hex(application.composeHash)], allowAnyDevice: true } };
  const kept = await restore({ apps }, whole, 'localhost');
  expect([kept.warnings, kept.error]).toEqual([[], expect.stringContaining('from app epoch 1 to 0')]);
  const identity = { issuer: 'https://issuer.example' };
  const { kms, warnings, error } = await restore({ currentRootEpoch: 1 }, stripped, 'other.example', { identity });
  expect(warnings.join()).toContain('on this KMS than on the one that made the backup: core.identity.issuer');
  expect(error).toContain('from root epoch 2 to 1');
  expect(warnings.join('\n')).toMatch(/epoch 2 was served.*\n.*removed from the file.*\n.*is of localhost/);
  await kms.app.stop(500);
  const audit = ['audit', 'verify', join(kms.workspace.keys, 'audit'), '--root', hex(third.k256.publicKey), '--json'];
  const { stdout, stderr } = await dstack(audit);
  expect(JSON.parse(String(stdout)), stderr).toMatchObject({ restores: [{ holders: ['a', 'b', 'e'], warnings }] });
}, 60_000);

describe('an administrator', () => {
  const create = (kms: Started) => eitherCall({ config: null, address: adminOf(kms), token: null })('CreateBackup');

  it('cannot choose holders or threshold', async () => {
    const socket = adminOf(await start('with keys')).slice('unix:'.length);
    const answer = await callAdmin(socket, 'CreateBackup', { threshold: 2, holders: holders.slice(0, 2) });
    expect(readBackup(String(answer.json()['backup']))).toMatchObject(policy);
  });

  it('gets a new root into the backup before it is registered', async () => {
    const kms = await start('with keys');
    const made = await eitherCall({ config: null, address: adminOf(kms), token: null })('CreateRootEpoch');
    const saved = readBackup(String((await create(kms))['backup']));
    expect(saved.roots).toHaveLength(4);
    expect(JSON.stringify(made)).toContain(saved.roots[3]?.k256Pubkey);
  });

  it.each([
    ['by default', { backup: undefined }, {}, 'backups are off'],
    ['of a revoked KMS', {}, { kms: { mrAggregated: [] } }, 'self authorization failed'],
    ['after the collateral has expired, and learns why', {}, {}, 'has expired', () => NOW + 400 * 86_400],
  ])('gets no backup %s', async (_, core, rules, reason, now = clock) => {
    await expect(create(await start('with keys', core, rules, now))).rejects.toThrow(reason);
  });
});

describe('an empty KMS', () => {
  it('counts a holder once, keeps backups apart, and stores the keys once', async () => {
    const kms = await start('empty');
    for (const name of ['a', 'a', 'a']) expect(await send(kms, name)).toMatchObject({ holders: ['a'] });
    await send(kms, 'b', { backup: fileOf(await seal()) });
    expect(await send(kms, 'c')).toMatchObject({ holders: ['a', 'c'], other_holders: ['b'], restored: false });
    const last = await Promise.allSettled([send(kms, 'b'), send(kms, 'd')]);
    expect(last.filter(({ status }) => status === 'fulfilled')).toMatchObject([{ value: { restored: true } }]);
    await expect(send(kms, 'e')).rejects.toThrow('already has root keys');
  });

  it('refuses damaged shares and files, and keeps the good shares', async () => {
    const kms = await start('empty');
    for (const name of ['a', 'b']) await send(kms, name);
    const { share } = await ownShare(backup, at('c'), io);
    const good = { share, file: backup, to: await restoreKey(kms), domain: 'localhost' };
    for (const [change, reason] of [
      [{ share: share.map((byte) => byte ^ 1) }, 'share is damaged'],
      [{ file: { ...backup, threshold: 2 } }, 'damaged or forged'],
      [{ to: (await generateAgeKey()).recipient }, 'another KMS process'],
      [{ domain: 'a b' }, 'invalid DNS label'],
    ] as const) {
      const { file, to, ...message } = { ...good, ...change };
      const request = { backup: writeBackup(file), encrypted_share: await encryptShare(to, message) };
      expect((await post(kms.port, 'SubmitShare', request)).body['error']).toContain(reason);
    }
    expect(keyFiles(kms)).toEqual([]);
    expect(await send(kms, 'c')).toMatchObject({ restored: true });
  });

  it.each([
    ['another root', [foreign], {}, {}, 'not of'],
    ['a backup from before a rotation', [first, second], {}, {}, 'use a later backup'],
    ['unregistered roots after the pinned one', [first, second, foreign], {}, {}, 'not the registered ones'],
    [
      'those without self-authorization',
      [first, foreign, third],
      { insecure_skip_self_authorization: true },
      {},
      'not the registered ones',
    ],
    ['shares by default', roots, { backup: undefined }, {}, 'restore is off'],
    ['shares without a pin', roots, { expected_root: undefined }, {}, 'needs core.expected_root'],
    ['shares unless it is registered', roots, {}, { kms: { mrAggregated: [] } }, 'not allowed to restore'],
    ['shares under a development policy', roots, { auth_api: { type: 'dev' } }, {}, 'development policy'],
  ])('refuses %s', async (_, some, core, rules, reason) => {
    const kms = await start('empty', core, rules);
    await expect(send(kms, 'a', { backup: fileOf(await seal(some)) })).rejects.toThrow(reason);
    expect(keyFiles(kms)).toEqual([]);
  });

  it('restores a pending root, with the configuration of a replica whose peers are gone', async () => {
    const peer = await startFakeServer();
    onTestFinished(peer.close);
    const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
    const kms = await start('empty', { onboard, join: [peer.url.replace('http', 'https')] }, { currentRootEpoch: 1 });
    for (const name of ['a', 'b', 'c']) await send(kms, name, { domain: 'other.example.com' });
    await post(kms.port, 'Finish', {});
    await serving(kms.app);
    const stored = (name: string): string => readFileSync(join(kms.workspace.keys, name), 'utf8').trim();
    expect([stored('rpc-domain'), stored('root-epoch')]).toEqual(['localhost', '2']);
  });

  it('takes the backup of 16 holders with hybrid keys', async () => {
    const more = Array.from({ length: 15 }, async (_, n) => ({
      name: `${n}`,
      recipient: (await generateAgeKey()).recipient,
    }));
    const large = await seal(roots, { threshold: 16, holders: [...holders.slice(4), ...(await Promise.all(more))] });
    expect(await send(await start('empty'), 'e', { backup: fileOf(large) })).toMatchObject({ holders: ['e'] });
  });

  it('takes a share that the age program decrypted', async (context) => {
    requireProgram(context, 'age');
    const share = execFileSync('age', ['--decrypt', '-i', at('a')], { input: backup.holders[0]?.share });
    const kms = await start('empty');
    const encrypted = await encryptShare(await restoreKey(kms), { share, domain: 'localhost' });
    const { body } = await post(kms.port, 'SubmitShare', { backup: writeBackup(backup), encrypted_share: encrypted });
    expect(body).toMatchObject({ holders: ['a'] });
  });
});

describe('a holder', async () => {
  const { recipient } = await generateAgeKey();

  /** @returns "sent", or why the share was not sent to a server with evidence of `source` */
  async function outcome(
    source: EvidenceSource,
    more: Partial<RestoreOptions>,
    bind = restoreReportData,
  ): Promise<string> {
    const server = await startFakeServer();
    onTestFinished(server.close);
    server.respond = async (_, response, body) => {
      const { challenge } = JSON.parse(body) as { challenge?: string };
      if (challenge === undefined) return void response.end('{"holders":["a"]}');
      const attestation = hex(encodeAttestation(await source.attest(bind(readHex(challenge), recipient))));
      response.end(JSON.stringify({ recipient, attestation }));
    };
    const options = { measurement: await measurementOf(source), ...more };
    const result = await send({ port: Number(new URL(server.url).port) }, 'a', options).catch(String);
    return server.asked.some((path) => path.includes('SubmitShare')) ? 'sent' : String(result);
  }

  it('sends nothing to another application, a debug machine or hardware of another vendor', async () => {
    expect(await outcome(machineOf(application), { measurement })).toContain('expected measurement');
    const tdAttributes = readHex('0100001000000000');
    expect(await outcome(machineOf(application, { tdAttributes }), {})).toMatch(/debug/i);
    expect(await outcome(machine, { root: [] })).toContain('no share was sent: evidence');
  });

  it('sends nothing on old evidence, or evidence for another key', async () => {
    const old = await outcome(machine, {}, (_, key) => restoreReportData(new Uint8Array(32), key));
    expect(old).toContain('REPORT_DATA_MISMATCH');
    expect(await outcome(machine, {}, (nonce) => restoreReportData(nonce, 'age1'))).toContain('REPORT_DATA_MISMATCH');
  });

  it('accepts outdated firmware only when told to', async () => {
    const collateral = at('outdated.json');
    const tcb = { status: 'OutOfDate', advisoryIds: ['INTEL-SA-1'], revoked: null } as const;
    const outdated = createDevelopmentCollateral(createDevelopmentTdxPki(SEED), { now: NOW }, tcb);
    const answers = vendorAnswers(SEED, { now: NOW }).filter(({ url }) => url.includes('pccs'));
    writeFileSync(
      collateral,
      recordingJson(answers.map((answer) => ({ ...answer, ...pccsAnswer(outdated, answer.target) }))),
    );
    expect(await outcome(machine, { collateral })).toContain('TCB_STATUS_NOT_ACCEPTED');
    expect(await outcome(machine, { collateral, acceptTcbStatus: [tcb.status], acceptAdvisory: tcb.advisoryIds })).toBe(
      'sent',
    );
  });

  it.each<MachineName>(['gcp-tdx', 'nitro-enclave', 'nitro-tpm', 'sev-snp'])('verifies a KMS on %s', async (name) => {
    const { evidence, roots: anchors } = createMachine(name, {
      ...application,
      seed: SEED,
      clock,
      instanceId: new Uint8Array(20).fill(1),
      imageHash: IMAGE,
      vmConfig: '',
      keyProvider: { name: 'none', id: '' },
      eventVersion: 1,
    });
    anchors.forEach((anchor, n) => writeFileSync(at(`root-${n}`), anchor));
    const root = anchors.map((_, n) => at(`root-${n}`));
    if (name === 'sev-snp') expect(await outcome(evidence, { root })).toContain('--sev-snp-tcb-requirements');
    const minimum = ['00a00f11', '00a10f11'].map((cpuid) => ({ cpuid, bootloader: 0, tee: 0, snp: 0, microcode: 0 }));
    writeFileSync(at('minimum'), JSON.stringify(minimum));
    const trust = { root, ...(name === 'gcp-tdx' && { gcpProject: '123456789012' }) };
    expect(await outcome(evidence, { ...trust, sevSnpTcbRequirements: at('minimum') })).toBe('sent');
    expect(await outcome(evidence, { ...trust, measurement })).toContain('expected measurement');
  });
});
