import { readFileSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { activateRoot, markLeaked, registerRoot, stayAll } from '../../src/cli/policy/changes.ts';
import type { PolicyDocument } from '../../src/cli/policy/document.ts';
import { editPolicy } from '../../src/cli/policy/edit.ts';
import { NOBODY } from '../../src/kms/policy/webhook/webhook-generation.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { testApp } from '../support/development-kms.ts';
import { Replica, replicaWorkspace } from '../support/kms/replica.ts';
import { serving, withApp } from '../support/served-policy.ts';

it.each(['auto', 'authorize'])(
  'takes a KMS with calls = %s through bootstrap, rotation and a leak',
  async (calls) => {
    const [app, workspace] = [testApp('served'), replicaWorkspace()];
    const appId = hex(app.appId);
    const { policy, url } = await serving({}, { policy: workspace.policyFile });
    const edit = (change: (document: PolicyDocument) => void) => editPolicy(policy, change);
    const set = (field: string, value: unknown) => edit((file) => file.set([...file.apps(appId).flat(), field], value));
    const core = { auth_api: { type: 'webhook', webhook: { url, calls } } };
    const kms = await Replica.onboarding([app], { workspace, core });
    await edit((file) => file.set(['kms', 'allowAnyDevice'], true));
    await set('allowAnyDevice', true);
    await kms.makeKeys();
    const first = await kms.key(app);

    await set('declaredKeys', ['b']);
    await expect(kms.key(app)).rejects.toThrow('no key of that name');
    await set('declaredKeys', ['a']);

    for (const [epoch, method] of ['ListRootEpochs', 'CreateRootEpoch'].entries()) {
      const { ca_pubkey: caPubkey, k256_pubkey: k256Pubkey } = await kms.newest(method);
      await edit((file) => registerRoot(file, epoch, { caPubkey, k256Pubkey }));
    }
    await edit((file) => stayAll(file, []));
    await edit((file) => activateRoot(file, 1));
    expect((await kms.epochs()).notes).toContain(`Applications stay on root epoch 0: ${appId}.`);
    expect(await kms.key(app, { root_epoch: 0 })).toEqual(first);
    expect((await kms.key(app, { root_epoch: 1 })).key).not.toBe(first.key);

    await edit((file) => markLeaked(file, appId));
    await expect(kms.key(app)).rejects.toThrow('this version had keys that leaked');
  },
  60_000,
);

it.each([
  [{ typo: 1 }, {}, 'typo'],
  [{}, { host: '0.0.0.0' }, 'give --cert and --key'],
  [{}, { tls: { cert: import.meta.filename, key: import.meta.filename } }, 'must be a certificate'],
])('does not start in case %#, and names the cause', async (json, options, cause) => {
  await expect(serving(json, options)).rejects.toThrow(cause);
});

it('decides nothing by a file that is no JSON, and shows that', async () => {
  let time = 0;
  const { policy, ask } = await serving(withApp({}), { now: () => time });
  expect(await ask('/health')).toMatch(/^200 .*"ok"/);
  writeFileSync(policy, '{');
  time = 2_000;
  expect(await ask('/file/app', NOBODY)).toMatch(/^503/);
  expect(await ask('/file/leaks', { page: 0 })).toMatch(/^503/);
  expect(await ask('/health')).toMatch(/^503 .*"stale","not-json"/);
  time = 7_000;
  expect(await ask('/metrics')).toContain('dstack_kms_policy_unusable_seconds 5');
});

it('shows an application that is listed twice, as does a KMS that reads the file', async () => {
  const app = testApp('twice');
  const kms = await Replica.bootstrap([app]);
  const json = JSON.parse(readFileSync(kms.workspace.policyFile, 'utf8'));
  const entry = { composeHashes: [], allowAnyDevice: true };
  const apps = { [NOBODY.appId]: entry, [`0x${NOBODY.appId}`]: entry };
  expect(await (await serving({ apps })).ask('/health')).toMatch(/^200 .*"mistake"/);
  writeFileSync(kms.workspace.policyFile, JSON.stringify({ ...json, apps: { ...json.apps, ...apps } }));
  await kms.key(app);
  await expect
    .poll(() => kms.call('GetStatus', {}), { timeout: 10_000 })
    .toMatchObject({
      ready: true,
      checks: expect.arrayContaining([
        expect.objectContaining({ status: 'warning', detail: expect.stringContaining('must not be there twice') }),
      ]),
    });
});

it('refuses malformed requests', async () => {
  const { ask } = await serving(withApp({}));
  for (const body of [null, [], {}, { ...NOBODY, appId: '__proto__' }, { ...NOBODY, advisoryIds: undefined }])
    expect(await ask('/authorizeApp', body)).toMatch(/^400/);
  expect(await ask('/file/app', 'a'.repeat(70_000))).toMatch(/^413/);
  expect(await ask('/app/0xconstructor')).toMatch(/^404/);
});

it.each([
  ['rootEpoch', 0],
  ['leak', { appEpoch: 0, composeHashes: [] }],
  ['declaredKeys', []],
  ['minimumGpus', 1],
  ['requireSessionBinding', true],
  ['tokenAudiences', []],
])('denies an application through a KMS that would ignore its %s', async (field, value) => {
  const { ask } = await serving(withApp({ currentAppEpoch: 1, [field]: value }));
  for (const path of ['/authorizeApp', '/bootAuth/app'])
    expect(await ask(path, NOBODY)).toMatch(new RegExp(`^200 {"\\w+":false,.*would ignore ${field} `));
});

it('lets a KMS of upstream dstack serve without roots, and never by bootAuth after a rotation', async () => {
  const bare = await serving(withApp({}, { rootEpochs: [] }));
  expect(await bare.ask('/authorizeApp', NOBODY)).toContain('false,"rejectionReason":"Root epoch not registered"');
  expect(await bare.ask('/bootAuth/app', NOBODY)).toContain('"isAllowed":true');
  const rotated = await serving(withApp({ currentAppEpoch: 1 }, { sevSnpTcbRequirements: [] }));
  expect(await rotated.ask('/authorizeApp', NOBODY)).toMatch(/"authorized":true.*"currentAppEpoch":1/);
  expect(await rotated.ask('/bootAuth/app', NOBODY)).toContain('"isAllowed":false');
  const amd = { ...NOBODY, teeVariant: 'dstack-amd-sev-snp' };
  expect(await rotated.ask('/authorizeApp', amd, '0.5.0')).toContain('would ignore sevSnpTcbRequirements');
});

const { teeVariant: _teeVariant, ...UNNAMED } = NOBODY;
const { osImageHash: mrImage, ...WITHOUT_IMAGE } = UNNAMED;
const REGISTERS = Object.fromEntries(
  ['mrtd', 'rtmr0', 'rtmr1', 'rtmr2', 'rtmr3'].map((name) => [name, '11'.repeat(48)]),
);
const WITH_LOG = { ...REGISTERS, eventLog: JSON.stringify([{ event_payload: 'ab'.repeat(50_000) }]) };
const KMS = { kms: { mrAggregated: [NOBODY.mrAggregated], allowAnyDevice: true } };

it.each([
  ['0.5.0', { ...WITHOUT_IMAGE, ...WITH_LOG, mrImage, mrKeyProvider: '22'.repeat(32) }],
  ['0.5.4', { ...UNNAMED, ...WITH_LOG }],
  ['0.5.11', { ...UNNAMED, attestationMode: 'dstack-aws-nitro-tpm' }],
  ['0.6.0', NOBODY],
  ['0.4.0', { ...NOBODY, attestationMode: 'dstack-tdx' }],
])('decides the bootAuth requests of a KMS %s, and what they lack meets no rule', async (version, body) => {
  const verdicts = async (policy: object, change = {}): Promise<unknown[]> => {
    const { ask } = await serving(policy);
    const answers = ['/bootAuth/app', '//bootAuth//kms'].map((path) => ask(path, { ...body, ...change }, version));
    return (await Promise.all(answers)).map((answer) => JSON.parse(answer.slice(4)).isAllowed);
  };
  expect(await verdicts(withApp({}, KMS))).toEqual([true, true]);
  expect(await verdicts(withApp({}, KMS), { tcbStatus: '' })).toEqual([false, false]);
  expect(await verdicts(withApp({}, { ...KMS, osImages: ['33'.repeat(32)] }))).toEqual([false, false]);
  for (const rule of [{ launchTickets: ['33'.repeat(32)] }, { minimumGpus: 1 }, { requireSessionBinding: true }])
    expect(await verdicts(withApp(rule, KMS))).toEqual([false, true]);
});

it.each(['/bootAuth/', '/authorize', '/file/'])(
  'enforces platforms at %s, and denies projects to a KMS that sends none',
  async (prefix) => {
    const composeHash = '33'.repeat(32);
    const onGcp = { ...NOBODY, composeHash, teeVariant: 'dstack-gcp-tdx' };
    for (const [rules, answer] of [
      [{ platforms: ['gcp-tdx'] }, /"(isAllowed":true|authorized":true|allowed":)/],
      [{ platforms: ['tdx'] }, /platform gcp-tdx is not allowed/],
      [{ gcpProjects: ['7'] }, /this KMS cannot check gcpProjects/],
    ] as const) {
      const { ask } = await serving(
        withApp({ composeHashes: [composeHash], ...rules }, { kms: { ...KMS.kms, ...rules } }),
      );
      for (const subject of prefix === '/authorize' ? ['App', 'Kms'] : ['app', 'kms'])
        expect(await ask(prefix + subject, onGcp, '0.5.0')).toMatch(answer);
    }
  },
);

it('reads the platform under either name, and refuses a request that is unclear', async () => {
  const { ask } = await serving(withApp({}, { ...KMS, sevSnpTcbRequirements: [] }));
  const enclave = { ...UNNAMED, attestationMode: 'dstack-nitro-enclave', tcbStatus: '' };
  for (const path of ['/bootAuth/app', '/bootAuth/kms']) {
    const answer = (body: unknown): Promise<string> => ask(path, body, '0.5.11');
    expect(await answer(enclave)).toContain('"isAllowed":true');
    expect(await answer({ ...UNNAMED, attestationMode: 'dstack-amd-sev-snp' })).toContain('"isAllowed":false');
    expect(await answer({ ...NOBODY, osImageHash: '', mrImage })).toContain('"isAllowed":false');
    const unset = { attestationMode: null, teeVariant: null, gpus: null, launchTicketHash: null };
    expect(await answer({ ...UNNAMED, ...unset })).toBe(await answer(UNNAMED));
    for (const body of [
      { ...enclave, teeVariant: 'dstack-tdx' },
      { ...NOBODY, attestationMode: 'dstack-nitro-enclave' },
      { ...UNNAMED, attestationMode: 'other' },
      ...Object.keys(UNNAMED).flatMap((field) => [undefined, null].map((none) => ({ ...UNNAMED, [field]: none }))),
      null,
      [],
    ])
      expect(await answer(body), JSON.stringify(body)).toMatch(/^400/);
  }
  for (const path of ['/authorizeApp', '/file/app']) expect(await ask(path, UNNAMED)).toMatch(/^400/);
});

it("describes itself with the fields that upstream's KMSs demand", async () => {
  const about = async (general: object): Promise<unknown> =>
    JSON.parse((await (await serving(withApp({}, general))).ask('//')).slice(4));
  const rootEpochs = ['0xA0', 'a1', 'a2'].map((caPubkey) => ({ caPubkey, k256Pubkey: 'bb' }));
  expect(await about({ rootEpochs, appImplementation: '0x12' })).toMatchObject({
    rootCaPubkey: 'a0',
    appImplementation: '0x12',
    appAuthImplementation: '0x12',
  });
  expect(await about({ rootEpochs, currentRootEpoch: 1 })).toMatchObject({ rootEpoch: 1, rootCaPubkey: 'a1' });
  expect(await about({ rootEpochs: [] })).not.toHaveProperty('rootCaPubkey');
});
