// The fleet commands at one imitated replica, which gives the responses that no sound KMS gives.
import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { tokenForMachine, tokenOf } from '../../../src/cli/fleet/machines/admin-tokens.ts';
import { apply } from '../../../src/cli/fleet/apply.ts';
import { backUp, ensureBackup } from '../../../src/cli/fleet/backup/backup.ts';
import { listsOf } from '../../../src/cli/fleet/policy/chain-lists.ts';
import { rotateFleet } from '../../../src/cli/fleet/commands.ts';
import { wholeFleet } from '../../../src/cli/fleet/state/demand.ts';
import { about } from '../../../src/cli/fleet/finding.ts';
import { type ReplicaEntry } from '../../../src/cli/shared/fleet-file/fleet-file.ts';
import { keepJson } from '../../../src/cli/shared/fleet-folder/disk.ts';
import type { Machine } from '../../../src/cli/fleet/folder/machines.ts';
import { trustedRoots } from '../../../src/cli/shared/fleet-folder/roots.ts';
import { sourceAmong, spreadRoots } from '../../../src/cli/fleet/machines/handover.ts';
import { judge } from '../../../src/cli/fleet/judge/judge.ts';
import { recordAdopted } from '../../../src/cli/fleet/machines/machines.ts';
import { observe } from '../../../src/cli/fleet/state/picture.ts';
import { rotateApp } from '../../../src/cli/fleet/rotation/rotate-app.ts';
import { rotateLeakedApp } from '../../../src/cli/fleet/leak/rotate-leaked-app.ts';
import { rotateRoot } from '../../../src/cli/fleet/rotation/rotate-root.ts';
import { reportStranded } from '../../../src/cli/fleet/rotation/rotation-advice.ts';
import { assertPublished } from '../../../src/cli/fleet/rotation/token-keys.ts';
import { trustRoot } from '../../../src/cli/fleet/state/trusted-roots.ts';
import { deviceAndImageOf } from '../../../src/cli/fleet/state/device-and-image.ts';
import { readBackup, writeBackup } from '../../../src/kms/backup/backup-file.ts';
import { sealBackup } from '../../../src/kms/backup/seal.ts';
import { machineNamed } from '../../support/any-platform.ts';
import { testApp } from '../../support/development-kms.ts';
import { writeFleet } from '../../support/fleet/production-file.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { completedConfig } from '../../support/kms/completed-config.ts';
import { root } from '../../support/kms/audit-log.ts';
import { rootOf, servedOf } from '../../support/kms/held-roots.ts';
import { ROOT_PEM, TEMP_PEM } from '../../support/test-kms.ts';
import {
  APP,
  asksPerson,
  CURRENT,
  LEAKED,
  NO_LOG,
  ok,
  OTHER,
  refuses,
  sealingKey,
  SERVED,
  soundFleet,
  STATUS,
  STRANGER,
} from '../../support/fleet/imitated-replica.ts';

const BACKUP = readFileSync(new URL('../../vectors/backup/version-1.json', import.meta.url), 'utf8');

describe('apply', () => {
  it('names the mistake of a policy, and takes it for no sign of another KMS', async () => {
    const { withPolicy, at } = await soundFleet();
    for (const folder of ['roots', 'machines']) rmSync(at(folder), { recursive: true });
    await refuses(apply(withPolicy({ currentRootEpoch: 'one' })), 'policy.json: currentRootEpoch');
  });

  it('names a replica that hands no keys over because of its configuration', async () => {
    const { run, admin } = await soundFleet();
    admin['GetStatus'] = { ...STATUS, handover: 'off' };
    const { replicas } = await observe(run());
    await refuses(sourceAmong(run(), replicas), 'kms-a: its configuration turns the handover off');
  });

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
      rotateFleet({ file: writeFleet(''), without: [], ...options }, () => undefined),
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

  it('does not begin while a machine comes or leaves', async () => {
    const { fleet, entry, run } = await soundFleet();
    const other = { ...entry, name: 'b' };
    await refuses(rotateRoot(run({ replicas: [entry, other] }), false), 'b: it is new', 'UNAVAILABLE');
    await recordAdopted(fleet, other, null);
    await refuses(rotateRoot(run(), false), 'is no longer in the fleet file');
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

  it('names the token keys and an unknown KMS before an activation by hand, which checks neither', async () => {
    const run = (await soundFleet()).withPolicy({ kms: { mrAggregated: [STRANGER] } });
    const tokenKeys = { folder: 'issuer/new', issuer: 'https://issuer.example.com', keys: [] };
    const picture = await observe(run);
    const prepared = { epoch: 1, picture, backupAdvice: '', tokenKeys, stranded: [] };
    expect(reportStranded(run.fleet, prepared, true).message).toMatch(
      new RegExp(`publish issuer/new.*the KMS ${STRANGER}.*To go on all the same`, 's'),
    );
  });

  it('lists nothing for a chain that does not answer, or from a log or evidence that does not verify', async () => {
    const { fleet, port, admin, run } = await soundFleet();
    const chain = { rpc_urls: [port.url], kms_contract: `0x${APP}`, chain_id: 31_337 };
    const { authApi } = completedConfig({ core: { auth_api: { type: 'chain', chain } } });
    const onChain = run({ config: { ...fleet.config, authApi } });
    await refuses(listsOf(onChain, 1), '400', 'UNAVAILABLE');
    admin['ReadAuditLog'] = { ...NO_LOG, problems: ['a file is gone'] };
    await refuses(listsOf(onChain, 1), 'the audit log of kms-a does not verify:\na file is gone');
    const simulated = encodeAttestation(await machineNamed('tdx', testApp('kms')).attest(new Uint8Array(64)));
    await refuses(deviceAndImageOf(fleet, simulated), 'so its device is not known');
  });

  it('refuses an unknown application, and an app epoch that the thief may have', async () => {
    const { answers, at, withPolicy } = await soundFleet();
    await refuses(rotateApp(withPolicy({}), APP, undefined), `the policy has no application ${APP}`);
    answers.GetSealedEnvPubKey = ok({ ...sealingKey(1), leak_notice: '00'.repeat(36), leaked: true });
    const marked = withPolicy({ apps: { [APP]: { currentAppEpoch: 1, leak: { appEpoch: 0, composeHashes: [] } } } });
    await refuses(rotateLeakedApp(marked, APP, 1), 'did not get the whole audit log of kms-a');
    await keepJson(at(`leak-${APP}.json`), { appEpoch: 1 });
    await refuses(rotateLeakedApp(marked, APP, 1), 'the thief may have it: repeat this command with --leaked --to 2');
  });

  it('raises no app epoch under which a disk would not open, unless the owner has chosen a fresh one', async () => {
    const run = (await soundFleet()).withPolicy({
      apps: { [APP]: { composeHashes: [STRANGER], allowAnyDevice: true } },
    });
    await refuses(rotateApp(run, APP, 1), `Version ${STRANGER} of ${APP} is not known to open its old disk`);
    // It gets as far as editing the policy.
    await expect(rotateApp({ ...run, newKeys: { freshDisk: true } }, APP, 1)).rejects.toThrow('needs the root');
  });

  it('takes no app epoch that the root has not signed, although the certificate lists no roots', async () => {
    const { answers, run } = await soundFleet();
    answers.GetSealedEnvPubKey = ok({ ...sealingKey(0), app_epoch: 1 });
    await refuses(rotateApp(run(), APP, 1), 'not signed by a root', 'KMS_NOT_TRUSTED');
  });
});

it('backup needs holders, and a replica that makes one without problems', async () => {
  const { fleet, run, admin, at } = await soundFleet();
  await refuses(backUp(run()), 'names no holders in settings.core.backup');
  const { threshold, holders } = readBackup(BACKUP);
  const withHolders = run({
    config: {
      ...fleet.config,
      backup: { threshold, holders: holders.map(({ name, recipient }) => ({ name, recipient })) },
    },
  });
  await refuses(backUp(withHolders), 'not now');
  expect(readdirSync(at('backups'))).toEqual([]);
  admin['CreateBackup'] = { backup: BACKUP, problems: ['it lacks a root'] };
  await refuses(backUp(withHolders), 'PROBLEM: it lacks a root');
});

it('backup without holders still saves the audit logs, since no other command closes a gap in them', async () => {
  const { run, admin } = await soundFleet();
  admin['GetStatus'] = { ...STATUS, policy_digest: 'ab' };
  const said: string[] = [];
  await refuses(backUp({ ...run(), say: (line) => void said.push(line) }), 'names no holders');
  expect(said).toContain('Saving and verifying the audit log of kms-a.');
});

it('backup warns when the record of epochs was cut', async () => {
  const { fleet, run, admin } = await soundFleet();
  const { threshold, holders } = readBackup(BACKUP);
  const backup = { threshold, holders: holders.map(({ name, recipient }) => ({ name, recipient })) };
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
