// The fleet commands at one imitated replica, which gives the responses that no sound KMS gives.
import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { encodeAttestation } from '../../../src/attestation/wire/decode.js';
import { tokenForMachine, tokenOf } from '../../../src/cli/fleet/admin-tokens.js';
import { apply } from '../../../src/cli/fleet/apply.js';
import { backUp, ensureBackup } from '../../../src/cli/fleet/backup.js';
import { listsOf } from '../../../src/cli/fleet/chain-lists.js';
import { rotateFleet } from '../../../src/cli/fleet/commands.js';
import { wholeFleet } from '../../../src/cli/fleet/demand.js';
import { about, PersonMustAct } from '../../../src/cli/fleet/finding.js';
import { type FleetFile, readFleetFile, type ReplicaEntry } from '../../../src/cli/fleet/fleet-file.js';
import { sourceAmong, spreadRoots } from '../../../src/cli/fleet/handover.js';
import { judge } from '../../../src/cli/fleet/judge.js';
import { describeMachine, type Machine, recordAdopted } from '../../../src/cli/fleet/machines.js';
import { observe } from '../../../src/cli/fleet/picture.js';
import { rotateApp } from '../../../src/cli/fleet/rotate-app.js';
import { rotateLeakedApp } from '../../../src/cli/fleet/rotate-leaked-app.js';
import { rotateAfterLeak } from '../../../src/cli/fleet/rotate-leaked.js';
import { rotateRoot } from '../../../src/cli/fleet/rotate-root.js';
import { keepJson, type Run } from '../../../src/cli/fleet/run.js';
import { assertPublished } from '../../../src/cli/fleet/token-keys.js';
import { trustedRoots, trustRoot } from '../../../src/cli/fleet/trusted-roots.js';
import { deviceAndImageOf } from '../../../src/cli/fleet/verify-root.js';
import { verifyLog } from '../../../src/kms/audit/verify-log.js';
import { readBackup, writeBackup } from '../../../src/kms/backup/backup-file.js';
import { sealBackup } from '../../../src/kms/backup/seal.js';
import { parseKmsConfig } from '../../../src/kms/config/kms-config.js';
import { MAY_STRAND } from '../../../src/kms/reports/key-history.js';
import { SIGNED_MESSAGE_PREFIX, signMessage } from '../../../src/lib/crypto/sign-message.js';
import { uint32 } from '../../../src/lib/encoding/bytes.js';
import { hex } from '../../../src/lib/encoding/hex.js';
import { machineNamed } from '../../support/any-platform.js';
import { testApp } from '../../support/development-kms.js';
import { PRODUCTION_FLEET, writeFleet } from '../../support/fleet/production-file.js';
import { startFakeServer } from '../../support/http-fake.js';
import { FIRST_FILE } from '../../support/kms/audit-files.js';
import { openLog, releaseOf, root, rootKey } from '../../support/kms/audit-log.js';
import { rootOf, servedOf } from '../../support/kms/held-roots.js';
import { refusedWith } from '../../support/refused-with.js';
import { ROOT_KEY, ROOT_PEM, startTestKms, TEMP_KEY, TEMP_PEM } from '../../support/test-kms.js';

const APP = 'ab'.repeat(20);
const STRANGER = 'cd'.repeat(32);
const SERVED = { ca_pubkey: hex(ROOT_KEY.spki), k256_pubkey: root, attestation: '' };
const OTHER = { ca_pubkey: hex(TEMP_KEY.spki), k256_pubkey: `02${'ef'.repeat(32)}`, attestation: '' };
const CURRENT = { ...SERVED, state: 'current', chain_hash: '01', leaked: false };
const LEAKED = { ...OTHER, state: 'retired', chain_hash: '00', leaked: true };
const STATUS = { version: '0.4.0', ready: true, checks: [], handover: 'window', handover_seconds_left: 0 };
const NO_LOG = { logs: [], alarms: [], problems: [] };
const BACKUP = readFileSync(new URL('../../vectors/backup/version-1.json', import.meta.url), 'utf8');

const ok = (body: object) => ({ status: 200, body: JSON.stringify(body) });
const refuses = (step: Promise<unknown>, text: string, code = 'REFUSED') =>
  expect(step).rejects.toEqual(refusedWith(code, text));
const asksPerson = (step: Promise<unknown>, text: string) =>
  expect(step).rejects.toSatisfy((error) => error instanceof PersonMustAct && error.message.includes(text));

/** A response to GetSealedEnvPubKey that the first root has signed. */
function sealingKey(appEpoch: number) {
  const message = Buffer.concat([uint32(0), uint32(appEpoch), Buffer.from(STRANGER, 'hex'), Buffer.alloc(8)]);
  const signature = signMessage(rootKey, SIGNED_MESSAGE_PREFIX.sealedEnvKey, Buffer.from(APP, 'hex'), message);
  return { app_epoch: appEpoch, public_key: STRANGER, timestamp: 0, signature: hex(signature) };
}

/** A sound fleet of `kms-a`, which has these roots. Its runs have no policy file, unless a test gives them one. */
async function soundFleet(epochs = [CURRENT]) {
  const answers = { GetMeta: ok({ ...SERVED, ca_cert: ROOT_PEM }), GetSealedEnvPubKey: ok(sealingKey(0)) };
  const [kms, port] = [await startTestKms({ evidence: null, answers }), await startFakeServer()];
  onTestFinished(() => (port.close(), kms.stop()));
  const admin: Record<string, object> = {
    ListRootEpochs: { epochs },
    GetStatus: { ...STATUS, shared_settings: [{ name: 'any', value: '' }] },
    CheckAppEpoch: { problems: [] },
    SetHandoverWindow: {},
    ReadAuditLog: NO_LOG,
  };
  port.respond = ({ url = '' }, response) => {
    const answer = admin[String(/Admin\.(\w+)/.exec(url)?.[1])];
    response.writeHead(answer ? 200 : 400).end(JSON.stringify(answer ?? { error: 'not now' }));
  };
  const places = `"${kms.url}"\nattestation.urls = { pccs = "${port.url}", amd_kds = "${port.url}" }`;
  const file = readFleetFile(writeFleet(PRODUCTION_FLEET.replace('"https://policy.example.com"', places)));
  const entry = { ...(file.replicas[0] as ReplicaEntry), url: kms.url, admin: port.url };
  const fleet: FleetFile = { ...file, policyFiles: [], replicas: [entry] };
  const at = (name: string): string => join(fleet.directory, name);
  const write = (name: string, text: string): string => (writeFileSync(at(name), text), at(name));
  const facts = {
    tokenHash: (await tokenForMachine({ fleet, without: [] }, entry, 0)).hash,
    expectedRoot: null,
    peers: [],
  };
  const machine = await describeMachine(fleet, entry, facts);
  // The imitation has no evidence, and so no measurement.
  const record = (fields = {}) =>
    keepJson(at('machines/kms-a/machine.json'), { ...machine, measurement: null, ...fields });
  await record();
  for (const [epoch, keys] of epochs.entries()) await keepJson(at(`roots/${epoch}.json`), keys);
  const run = (changes: Partial<FleetFile> = {}): Run => ({ fleet: { ...fleet, ...changes }, without: [], say() {} });
  const withPolicy = (policy: object, changes = {}): Run =>
    run({ policyFiles: [write('policy.json', JSON.stringify(policy))], ...changes });
  const openLeak = (machines = ['old']) => keepJson(at('leak.json'), { rootEpoch: 1, machines, versions: [] });
  return { fleet, entry, kms, port, answers, admin, at, write, record, run, withPolicy, openLeak };
}

describe('apply', () => {
  it('passes a token on only from a machine that is not left out', async () => {
    const { fleet } = await soundFleet();
    const tokenWithout = (...without: string[]) =>
      tokenForMachine({ fleet, without }, fleet.replicas[0] as ReplicaEntry, 0);
    expect([(await tokenWithout()).isNew, (await tokenWithout('kms-a')).isNew]).toEqual([false, true]);
  });

  it('knows a kept token in the variable by its epoch, with a line end too', async () => {
    const { fleet, write } = await soundFleet();
    write('secrets/admin-1.token', 'kept\n');
    vi.stubEnv('DSTACK_KMS_ADMIN_TOKEN', 'kept\r\n');
    const adopted = { name: 'kms-a', tokenHash: null } as Machine;
    expect(tokenOf(fleet, adopted)).toMatchObject({ text: 'kept', firstEpoch: 1 });
  });

  it.each([
    [{ measurement: STRANGER }, 'runs another machine than', 'REFUSED'],
    [{ tokenHash: STRANGER }, 'lacks the admin token of kms-a', 'REFUSED'],
    [{ tokenHash: null, isAdopted: true }, 'set DSTACK_KMS_ADMIN_TOKEN to the admin token of kms-a', 'REFUSED'],
    [{ measurement: 'cd' }, 'the record of kms-a cannot be used', 'USAGE'],
  ])('sends no token to a machine whose record has %j', async (fields, text, code) => {
    const { record, run, port } = await soundFleet();
    await apply(run());
    port.asked.length = 0;
    await record(fields);
    await refuses(apply(run()), text, code);
    expect(port.asked).toEqual([]);
  });

  it('refuses a response of another service, and a root file that it cannot read', async () => {
    const { admin, run, at } = await soundFleet();
    admin['GetStatus'] = {};
    await refuses(apply(run()), 'kms-a: the response is not that of a KMS');
    for (const fault of [{ version: 2 }, { ca_pubkey: 'no hex' }]) {
      await keepJson(at('roots/0.json'), { ...SERVED, ...fault });
      await refuses(apply(run()), '0.json is damaged, or was written by a later release', 'USAGE');
    }
  });

  it('describes no machine at either address of another', async () => {
    const { entry, run } = await soundFleet();
    for (const own of [{ url: entry.admin }, { admin: entry.url }])
      await refuses(apply(run({ replicas: [{ ...entry, name: 'b', ...own }] })), 'b has an address of kms-a');
  });

  it('writes each new size of the disk into vm.json, and says so', async () => {
    const { entry, run, at } = await soundFleet();
    const vm = () => JSON.parse(readFileSync(at('machines/kms-a/vm.json'), 'utf8'));
    const [before, said] = [vm(), [] as string[]];
    for (const gigabytes of [100, 100, 30]) {
      const replicas = [{ ...entry, shape: { ...entry.shape, disk: gigabytes * 1024 } }];
      await apply({ ...run({ replicas }), say: (line) => said.push(line) });
      expect(vm()).toEqual({ ...before, disk_size: gigabytes });
    }
    expect(said.filter((line) => line.includes('its host enlarges it'))).toHaveLength(2);
  });

  it('needs a replica for the first root, and takes none without evidence', async () => {
    const { at, run, fleet } = await soundFleet();
    rmSync(at('roots/0.json'));
    await asksPerson(apply(run({ replicas: [] })), 'Add a [[replica]]');
    await refuses(apply(run()), 'has a root already, and shows no evidence');
    expect(trustedRoots(fleet)).toEqual([]);
  });

  it('keeps no CA certificate but that of the verified root', async () => {
    const { answers, kms, run, at } = await soundFleet();
    const get = () => ok({ ...SERVED, ca_cert: kms.calls.length % 3 === 0 ? TEMP_PEM : ROOT_PEM });
    Object.defineProperty(answers, 'GetMeta', { get });
    await refuses(apply(run()), 'has changed its root just now');
    expect(existsSync(at('kms-ca.pem'))).toBe(false);
  });

  it('adopts no root that no replica serves', async () => {
    const { run, write } = await soundFleet();
    await refuses(apply(run({ rootCa: write('given.pem', TEMP_PEM) })), 'given.pem as its current root');
  });

  it('replaces no root that has been served', async () => {
    const { run, write, fleet } = await soundFleet([LEAKED]);
    write('roots/0.pem', TEMP_PEM);
    await refuses(apply(run({ rootCa: write('given.pem', ROOT_PEM) })), 'belongs to another fleet');
    await refuses(trustRoot(run(), 0, SERVED, [STRANGER]), 'another root has been served as epoch 0');
    expect(trustedRoots(fleet)).toEqual([OTHER]);
  });

  it('names a replica that cannot fetch a root, and closes the window', async () => {
    const { run, port } = await soundFleet();
    const [replica] = await wholeFleet(run());
    const source = { ...replica, name: 'b', rootEpoch: 1 };
    await refuses(spreadRoots(run(), [replica], [source]), 'kms-a did not get root epoch 1: not now');
    expect(port.asked.at(-1)).toContain('SetHandoverWindow');
  });

  it.each([
    ['shows no measurement', 400, { error: 'no collateral' }, 'UNUSABLE'],
    ['is another one', 200, { mr_aggregated: STRANGER }, 'OTHER_MACHINE'],
  ])('advises no restore, and makes no root, where the machine in setup %s', async (_, status, info, code) => {
    const { entry, run, at, record } = await soundFleet();
    const setup = await startFakeServer();
    onTestFinished(setup.close);
    setup.respond = ({ url = '' }, response) =>
      void (url.includes('GetAttestationInfo')
        ? response.writeHead(status).end(JSON.stringify(info))
        : response.end('{}'));
    const url = setup.url.replace('http:', 'https:');
    const astray = run({ replicas: [{ ...entry, url }] });
    await record({ url, measurement: 'ab'.repeat(32), expectedRoot: root });
    const codes = about(judge(await observe(astray)), 'identity', 'reach').map((one) => one.code);
    expect(codes).toEqual([code]);

    await record({ url, measurement: 'ab'.repeat(32) });
    rmSync(at('roots/0.json'));
    await expect(apply(astray)).rejects.toMatchObject({ findings: [{ code }] });
    expect(setup.asked.filter((path) => path.includes('Bootstrap'))).toEqual([]);
  });

  it('relies on no replica that is not ready, also without an admin port', async () => {
    const { run } = await soundFleet();
    const replica = { ...(await wholeFleet(run()))[0], port: null, isReady: false };
    await refuses(sourceAmong(run(), [replica]), 'to hand the root keys over:\nkms-a: it is not ready');
  });
});

describe('rotate', () => {
  it.each([
    [{ to: 1 }, '--to needs --app'],
    [{ revoke: true }, '--revoke needs --leaked'],
  ])('refuses %j alone', (options, text) =>
    refuses(
      rotateFleet({ file: writeFleet('version = 1'), without: [], ...options }, () => undefined),
      text,
      'USAGE',
    ),
  );

  it.each([
    ['no root is prepared', {}, true],
    ['root epoch 1 follows a leak', { leaked: true }, false],
    ['no replica has made root epoch 1', {}, false],
  ])('stops where %s', async (text, change, activate) => {
    const { admin, run } = await soundFleet();
    admin['CreateRootEpoch'] = admin['ListRootEpochs'] = { epochs: [{ ...CURRENT, ...change }] };
    await refuses(rotateRoot(run(), activate), text);
  });

  it('stops at a replica of 0.3', async () => {
    const { admin, run } = await soundFleet();
    admin['GetStatus'] = STATUS;
    await refuses(rotateRoot(run(), false), 'kms-a is older than dstack-node 0.4');
  });

  it('does not begin while a machine comes or leaves', async () => {
    const { fleet, entry, run } = await soundFleet();
    const other = { ...entry, name: 'b' };
    await refuses(rotateRoot(run({ replicas: [entry, other] }), false), 'b: it is new', 'UNAVAILABLE');
    await recordAdopted(fleet, other, null);
    await refuses(rotateRoot(run(), false), 'b: it is no longer in the fleet file');
  });

  it('waits until the issuer has the next token key', async () => {
    const site = await startFakeServer();
    onTestFinished(site.close);
    site.respond = (_, response) => void response.end('{"keys":[{"kid":"first"}]}');
    const keys = [
      { kid: 'first', state: 'current' },
      { kid: 'second', state: 'next' },
    ];
    await asksPerson(assertPublished({ folder: 'issuer', issuer: site.url, keys }), 'lacks the next token key');
  });

  it('lists nothing for a chain that does not answer, or from a log or evidence that does not verify', async () => {
    const { fleet, port, admin, run } = await soundFleet();
    const chain = { rpc_urls: [port.url], kms_contract: `0x${APP}`, chain_id: 31_337 };
    const { authApi } = parseKmsConfig({ core: { auth_api: { type: 'chain', chain } } }, '');
    const onChain = run({ config: { ...fleet.config, authApi } });
    await refuses(listsOf(onChain, 1), '400', 'UNAVAILABLE');
    admin['ReadAuditLog'] = { ...NO_LOG, problems: ['a file is gone'] };
    await refuses(listsOf(onChain, 1), 'the audit log of kms-a does not verify:\na file is gone');
    const simulated = encodeAttestation(await machineNamed('tdx', testApp('kms')).attest(new Uint8Array(64)));
    await refuses(deviceAndImageOf(fleet, simulated), 'the device of a replica is not known');
  });

  it('refuses an unknown application, an app epoch that strands a guest, and one that the thief may have', async () => {
    const { answers, at, run, withPolicy } = await soundFleet();
    await refuses(rotateApp(withPolicy({}), APP, undefined), `the policy has no application ${APP}`);
    await refuses(rotateApp(run(), APP, 1), `${MAY_STRAND} ${APP}`);
    answers.GetSealedEnvPubKey = ok({ ...sealingKey(1), leak_notice: '00'.repeat(36), leaked: true });
    await refuses(rotateLeakedApp(run(), APP, 1), 'did not get the whole audit log of kms-a');
    await keepJson(at(`leak-${APP}.json`), { appEpoch: 1 });
    await refuses(rotateLeakedApp(run(), APP, 1), 'the thief may have it: repeat this command with --leaked --to 2');
  });

  it('counts a guest with an older boot flow until the policy refuses its image', async () => {
    const { admin, withPolicy } = await soundFleet();
    const boot = { release: 'GetAppKey', app_id: APP, instance_id: '*' };
    const callers = [{ ...boot, client: 'unpinned', os_image_hash: STRANGER }];
    admin['ListApplications'] = { extent: 'whole', callers };
    const apps = { [APP]: { composeHashes: [STRANGER], allowAnyDevice: true } };
    const rotate = (...osImages: string[]) => rotateApp(withPolicy({ osImages, apps }), APP, 1);
    await refuses(rotate(), 'would probably strand');
    callers.push({ ...boot, client: 'self-signed', os_image_hash: '' });
    await refuses(rotate(STRANGER), 'remove their image from the policy');
    // It gets as far as editing the policy.
    await expect(rotate()).rejects.toThrow('needs the root in rootEpochs');
  });

  it('takes no app epoch that the root has not signed, although the certificate lists no roots', async () => {
    const { answers, run } = await soundFleet();
    answers.GetSealedEnvPubKey = ok({ ...sealingKey(0), app_epoch: 1 });
    await refuses(rotateApp(run(), APP, 1), 'not signed by a root', 'KMS_NOT_TRUSTED');
  });
});

describe('rotate --leaked', () => {
  it('records no leak under a policy of an earlier root, or without a known machine', async () => {
    const { entry, withPolicy, at } = await soundFleet([LEAKED, CURRENT]);
    const run = withPolicy({}, { replicas: [{ ...entry, name: 'b' }] });
    await refuses(rotateAfterLeak(run, false), 'root epoch 1 is the newest that was served');
    rmSync(at('machines'), { recursive: true });
    await refuses(rotateAfterLeak(run, false), 'no machine of this fleet is known here');
    expect(existsSync(at('leak.json'))).toBe(false);
  });

  it('takes no root from a new machine that serves already', async () => {
    const { run, openLeak } = await soundFleet();
    await openLeak();
    await asksPerson(rotateAfterLeak(run(), true), 'no new root from it was verified here');
  });

  it.each([
    ['has no leak record', [{ ...LEAKED, leaked: false }, CURRENT], 'kms-a does not have the verified root'],
    ['has another root', [LEAKED, { ...CURRENT, ...OTHER }], 'kms-a does not have the verified root'],
    ['serves no log', [LEAKED, CURRENT], 'who got the root keys'],
  ])('stops at a new machine that %s', async (_, epochs, text) => {
    const { run, admin, openLeak } = await soundFleet([LEAKED, CURRENT]);
    await openLeak();
    admin['ListRootEpochs'] = { epochs };
    await refuses(rotateAfterLeak(run(), true), text);
  });

  it('takes the new root for leaked if a log shows its handover to a stranger', async () => {
    const { run, admin, at, openLeak } = await soundFleet([LEAKED, CURRENT]);
    await openLeak();
    const { audit } = await openLog(at('log'));
    await audit.append({ ...releaseOf(APP, 'call'), method: 'GetKmsKey' }).finally(() => audit.close());
    const data = readFileSync(join(at('log'), FIRST_FILE));
    const { log } = await verifyLog({ directory: at('log'), root, checkpoints: [], isPartial: false });
    const logs = [{ root_epoch: 1, log, first_file: FIRST_FILE, last_file: FIRST_FILE, signed_records: 0 }];
    admin['ReadAuditLog'] = { ...NO_LOG, logs, data: hex(data), size: data.length, previous_file: '', next_file: '' };
    await refuses(rotateAfterLeak(run(), true), 'Treat root epoch 1 as leaked too');
  });

  it('does not end while the policy allows another KMS', async () => {
    const { withPolicy, openLeak, at } = await soundFleet([LEAKED, CURRENT]);
    await openLeak([]);
    const run = withPolicy({ kms: { mrAggregated: [STRANGER], allowAnyDevice: true } });
    await refuses(rotateAfterLeak(run, true), `fleet.toml: remove ${STRANGER}`);
    expect(existsSync(at('leak.json'))).toBe(true);
  });
});

it('backup needs holders, and a replica of release 0.4 that makes one without problems', async () => {
  const { fleet, run, admin, at } = await soundFleet();
  await refuses(backUp(run()), 'names no holders in settings.core.backup');
  const { threshold, holders } = readBackup(BACKUP);
  const withHolders = run({ config: { ...fleet.config, backup: { threshold, holders: [...holders] } } });
  await refuses(backUp(withHolders), 'not now');
  expect(readdirSync(at('backups'))).toEqual([]);
  admin['CreateBackup'] = { backup: BACKUP, problems: ['it lacks a root'] };
  await refuses(backUp(withHolders), 'PROBLEM: it lacks a root');
  admin['GetStatus'] = STATUS;
  await refuses(backUp(withHolders), 'no backup was made: backups need a replica of dstack-node 0.4');
});

it('backup warns when the record of epochs was cut', async () => {
  const { fleet, run, admin } = await soundFleet();
  const { threshold, holders } = readBackup(BACKUP);
  const backup = { threshold, holders: [...holders] };
  const apps = Array.from({ length: 10_001 }, (_, app) => [app.toString(16).padStart(40, '0'), 1]);
  const state = { served: servedOf('A', Object.fromEntries(apps)).served.record, domain: '' };
  const cut = await sealBackup(
    { ...rootOf('A'), roots: [rootOf('A')] },
    backup,
    { random: randomBytes, now: 1 },
    state,
  );
  Object.assign(admin, { CreateBackup: { backup: writeBackup(cut) }, Acknowledge: {} });
  const warned = { ...run({ config: { ...fleet.config, backup } }), warnings: [] };
  await ensureBackup(warned);
  expect(warned.warnings).toMatchObject([{ text: expect.stringContaining('not all app epochs and leaks fit') }]);
});
