// What one reading of a policy file decides and advises. `file-policy.test.ts` has the file on a disk.
import { describe, expect, it } from 'vitest';
import type { BootInfo } from '../../../../src/attestation/evidence/boot-info.ts';
import { rootEpochHash } from '../../../../src/kms/keys/keyring.ts';
import { FilePolicy } from '../../../../src/kms/policy/file/file-policy.ts';
import { POLICY_FORMAT, type PolicyParts } from '../../../../src/kms/policy/file/policy-format.ts';
import { PolicyError } from '../../../../src/lib/errors/policy-error.ts';
import { MACHINE } from '../../../support/chain/machines.ts';
import { refusedWith } from '../../../support/refused-with.ts';

const { appId, composeHash, deviceId, osImageHash, mrAggregated } = MACHINE;
const [OTHER, OTHER_APP, VERSION] = ['0f'.repeat(32), '0f'.repeat(20), '77'.repeat(32)];
const ENTRY = { composeHashes: [composeHash], allowAnyDevice: true };
const onDevices = (rules: object): object => ({ allowAnyDevice: !('devices' in rules), ...rules });
const problem = new PolicyError('BACKEND_ANSWER_INVALID', 'unusable');

function policyOf(entry: object = {}, general: object = {}, parts: Partial<PolicyParts> = {}, number = 0): FilePolicy {
  const usual = {
    gatewayAppId: 'gw',
    osImages: [osImageHash],
    kms: { mrAggregated: [mrAggregated], allowAnyDevice: true },
  };
  const json = { ...usual, apps: { [appId]: { ...ENTRY, ...onDevices(entry) } }, ...general };
  const read = { ...POLICY_FORMAT.understand(json).parts, ...parts };
  const revision = number === 0 ? {} : { revision: { number, hash: '' } };
  return new FilePolicy({ read: () => read, problem, sha256: VERSION, ...revision });
}

/** Every reason against a machine. The first is the one that refuses it. */
async function reasons(policy: FilePolicy, machine: Partial<BootInfo> = {}, as: 'app' | 'kms' = 'app') {
  const info = { ...MACHINE, ...machine };
  const all = policy.advise(as, info).reasons.map(({ message }) => message);
  const decision = as === 'app' ? policy.authorizeApp(info) : policy.authorizeKms(info);
  expect(await decision.then(() => undefined).catch(({ message }: Error) => message)).toBe(all[0]);
  return all;
}

const ON_GCP = { teeVariant: 'dstack-gcp-tdx', gcpProject: '7' } as const;
const ONE_ROOT = { rootEpochs: [{ caPubkey: OTHER, k256Pubkey: OTHER }] };
const LEAK = { currentAppEpoch: 2, leak: { appEpoch: 1, composeHashes: [composeHash] } };
const gpusOf = (...drivers: string[]): Partial<BootInfo> => {
  const devices = drivers.map((driverVersion) => ({ ueid: '', driverVersion, vbiosVersion: '96.00.9F.00.01' }));
  return { gpus: { count: drivers.length, ccMode: 'on', isProtected: true, devices } };
};
const DRIVER = { minimumGpuDriver: '550.90.07' };

it.each<[string, entry: object, Partial<BootInfo>, reasons: (string | RegExp)[], general?: object]>([
  ['is listed', {}, {}, []],
  ['has an image of its own entry', { osImages: [OTHER] }, { osImageHash: OTHER }, []],
  ['has another image', {}, { osImageHash: OTHER }, ['OS image is not allowed']],
  ['is not listed', {}, { appId: OTHER_APP, osImageHash: OTHER }, ['OS image', 'app not registered']],
  ['is another version', {}, { composeHash: OTHER }, [/^compose hash not allowed$/]],
  ['had keys that leaked', LEAK, {}, ['had keys that leaked']],
  ['came after a leak', { ...LEAK, composeHashes: [OTHER] }, { composeHash: OTHER }, [], ONE_ROOT],
  [
    'leaked in any application',
    {},
    { osImageHash: OTHER },
    ['OS image', 'leaked'],
    { leakedComposeHashes: [composeHash] },
  ],
  ['has a listed ticket', { launchTickets: [OTHER] }, { launchTicketHash: OTHER }, []],
  ['has another ticket', { launchTickets: [OTHER] }, { launchTicketHash: VERSION }, ['Invalid launch ticket']],
  ['has no ticket', { launchTickets: [OTHER] }, {}, ['Invalid launch ticket']],
  ['is on a listed device', { devices: [OTHER, deviceId] }, {}, []],
  ['is on a device that is listed by its older id', { devices: [OTHER] }, { legacyDeviceId: OTHER }, []],
  ['is on another device', { devices: [OTHER] }, {}, ['on this device']],
  ['may be on any device', { devices: [OTHER], allowAnyDevice: true }, {}, []],
  ['may be on no device', { allowAnyDevice: false }, {}, ['on this device']],
  ['has an old TCB', {}, { tcbStatus: 'OutOfDate' }, ['TCB status']],
  ['has no TCB status', {}, { tcbStatus: '' }, ['TCB status']],
  ['is an enclave', {}, { teeVariant: 'dstack-nitro-enclave', tcbStatus: '' }, []],
  ['has a listed advisory', {}, { advisoryIds: ['A'] }, [], { allowedAdvisoryIds: ['A'] }],
  ['has a further advisory', {}, { advisoryIds: ['A', 'B'] }, ['advisory ID'], { allowedAdvisoryIds: ['A'] }],
  ['is on GCP, and names no platform', {}, { ...ON_GCP, composeHash: OTHER }, ['one without platforms admits only']],
  ['is on GCP, and is not listed', {}, { ...ON_GCP, appId: OTHER_APP }, ['app not registered']],
  ['is on a listed platform', { platforms: ['gcp-tdx'] }, ON_GCP, []],
  ['is on another platform', { platforms: ['gcp-tdx'] }, { composeHash: OTHER }, ['platform tdx is not allowed']],
  ['is in a listed project', { gcpProjects: ['7'] }, ON_GCP, []],
  ['needs no project', { platforms: ['tdx', 'gcp-tdx'], gcpProjects: ['7'] }, {}, []],
  ['is in another project', { gcpProjects: ['8'] }, ON_GCP, ['project 7 is not allowed']],
  ['names no project', { gcpProjects: ['7'] }, { ...ON_GCP, gcpProject: '' }, ['names no Google Cloud project']],
  ['comes without its project', { gcpProjects: ['7'] }, { teeVariant: 'dstack-gcp-tdx' }, ['cannot check gcpProjects']],
  [
    "names an enclave's image on GCP",
    { osImages: [composeHash], platforms: ['gcp-tdx'] },
    { ...ON_GCP, osImageHash: composeHash },
    ['Enclave'],
  ],
  ["names an enclave's image elsewhere", { osImages: [composeHash] }, { osImageHash: composeHash }, []],
  [
    'is on GCP beside a malformed entry',
    {},
    ON_GCP,
    [],
    { apps: { [OTHER_APP]: null, [appId]: { ...ENTRY, gcpProjects: ['7'] } } },
  ],
  ['has new drivers', DRIVER, gpusOf('550.90.07', '560.1'), []],
  ['has one old driver', DRIVER, gpusOf('560.1', '550.90'), [/driver 550.90, but at least 550.90.07 is needed$/]],
  ['has a driver of no known form', DRIVER, gpusOf('999\nforged'), ['driver of an unknown version']],
  ['has an old VBIOS', { minimumGpuVbios: '96.00.A0.00.00' }, gpusOf('1.0'), [/VBIOS 96.00.9F.*same first number$/]],
  ['has no GPU whose driver could be new', DRIVER, {}, ['a GPU is needed']],
  ['has too few GPUs', { minimumGpus: 2 }, gpusOf('1.0'), ['2 GPUs are needed']],
  ['shows no versions', DRIVER, { gpus: { count: 1, ccMode: 'on', isProtected: true } }, ['versions of the GPUs']],
])('an application that %s', async (_, entry, machine, expected, general = {}) => {
  expect(await reasons(policyOf(entry, general), machine)).toEqual(expected.map((text) => expect.stringMatching(text)));
});

it.each<[string, rules: object, Partial<BootInfo>, reasons: string[]]>([
  ['is listed', {}, { appId: OTHER_APP }, []],
  ['has another measurement', {}, { mrAggregated: OTHER }, ['aggregated MR']],
  ["has an application's own image", {}, { osImageHash: OTHER }, ['OS image']],
  ['has an old TCB', {}, { tcbStatus: 'OutOfDate' }, ['TCB status']],
  ['is on another device', { devices: [OTHER] }, {}, ['on this device']],
  ['is on another platform', { platforms: ['gcp-tdx'] }, { mrAggregated: OTHER }, ['platform tdx']],
])('a KMS that %s', async (_, rules, machine, expected) => {
  const policy = policyOf({ osImages: [OTHER] }, { kms: { mrAggregated: [mrAggregated], ...onDevices(rules) } });
  expect(await reasons(policy, machine, 'kms')).toEqual(expected.map((text) => expect.stringContaining(text)));
});

describe('the advice', () => {
  const newEntry = (more: object) =>
    `"${OTHER_APP}": ${JSON.stringify({ composeHashes: [composeHash], ...more, allowAnyDevice: true })}`;
  const unknown = { osImageHash: OTHER, composeHash: OTHER, mrAggregated: OTHER, deviceId: OTHER };

  it("adds an application's values to its entry, or gives a whole entry", () => {
    const changes = (machine: Partial<BootInfo>) =>
      policyOf({ devices: [deviceId] }).advise('app', { ...MACHINE, ...machine }).changes;
    expect(changes({ ...unknown, tcbStatus: 'OutOfDate' })).toEqual([
      { place: `apps.${appId}`, text: `"osImages": ["${OTHER}"]` },
      { place: `apps.${appId}.composeHashes`, text: `"${OTHER}"` },
      { place: `apps.${appId}.devices`, text: `"${OTHER}"` },
    ]);
    expect(changes({ appId: OTHER_APP })).toEqual([{ place: 'apps', text: newEntry({}) }]);
    const withImage = newEntry({ osImages: [OTHER] });
    expect(changes({ appId: OTHER_APP, osImageHash: OTHER })).toEqual([{ place: 'apps', text: withImage }]);
  });

  it('takes neither the measurement nor the image of a KMS from that machine', () => {
    const policy = policyOf({}, { kms: { devices: [deviceId] } });
    expect(policy.advise('kms', { ...MACHINE, ...unknown })).toMatchObject({
      allowsImage: false,
      changes: [
        { place: 'osImages', text: '"<hash of your image>"' },
        { place: 'kms.mrAggregated', text: '"<measurement that you computed>"' },
        { place: 'kms.devices', text: `"${OTHER}"` },
      ],
    });
  });
});

describe('a decision that allows', () => {
  const BARE = { gatewayAppId: 'gw', policyVersion: VERSION };
  const RULES = { requireSessionBinding: true, identityNames: ['db'], tokenAudiences: ['vault'], declaredKeys: ['a'] };

  it('has the rules of the entry, and none that the entry lacks', async () => {
    expect(await policyOf({ ...RULES, enforceDeclaredKeys: true }).authorizeApp(MACHINE)).toEqual({
      ...BARE,
      ...RULES,
    });
    for (const entry of [{ requireSessionBinding: false, declaredKeys: ['a'] }, { enforceDeclaredKeys: true }])
      expect(await policyOf(entry).authorizeApp(MACHINE)).toStrictEqual(BARE);
    expect(await policyOf(RULES, {}, {}, 5).authorizeKms(MACHINE)).toStrictEqual({ ...BARE, policyRevision: 5 });
  });

  it('has no name that another application lists too', async () => {
    const apps = {
      [appId]: { ...ENTRY, identityNames: ['db', 'web', 'mail'] },
      [OTHER_APP]: { identityNames: ['db'] },
    };
    const policy = policyOf({}, { apps: { ...apps, ['0e'.repeat(20)]: ' WEB ', ['0d'.repeat(20)]: { a: ['other'] } } });
    expect((await policy.authorizeApp(MACHINE)).identityNames).toEqual(['mail']);
  });
});

it('knows the key names that an application declares, and every name where it declares none', async () => {
  const exists = (name: string, id = appId) => policyOf({ declaredKeys: ['a'] }).exists(id, name);
  expect([await exists('a'), await exists('b'), await exists('b', OTHER_APP)]).toEqual([true, false, true]);
});

describe('the epochs', () => {
  const bytes = ['aa', 'bb', 'cc'].map((byte) => byte.repeat(33));
  const ROOTS = { rootEpochs: bytes.map((key) => ({ caPubkey: key, k256Pubkey: key })), currentRootEpoch: 1 };
  const held = bytes
    .map((key) => Buffer.from(key, 'hex'))
    .map((key) => ({ rootCaKey: { spki: key }, k256: { publicKey: key } }));
  const registered = {
    rootEpoch: 1,
    rootEpochHash: rootEpochHash(held.slice(0, 2)),
    latestRootEpoch: 2,
    latestRootEpochHash: rootEpochHash(held),
    oldestRootEpoch: 0,
  };
  const staying = () => policyOf({ currentAppEpoch: 2, rootEpoch: 0, leak: { appEpoch: 1, composeHashes: [] } }, ROOTS);

  it("of a decision are the registered roots and the application's own", async () => {
    const epochs = { ...registered, appEpoch: 2 };
    expect(await staying().authorizeApp(MACHINE)).toMatchObject({ epochs, appRootEpoch: 0, leakedAppEpoch: 1 });
    expect(await policyOf({}, ROOTS).authorizeApp(MACHINE)).toMatchObject({ epochs: { appEpoch: 0 } });
    expect(await staying().currentRoot()).toEqual(registered);
    expect([await staying().hasEpochs(), await policyOf().hasEpochs()]).toEqual([true, false]);
  });

  it('let a KMS have a pending root, and no later one', async () => {
    const ask = (rootEpoch: number) => staying().authorizeKms(MACHINE, 'kms_import_keys', { rootEpoch });
    expect((await ask(2)).epochs).toEqual({ ...registered, appEpoch: 0 });
    await expect(ask(3)).rejects.toEqual(refusedWith('NOT_REGISTERED', 'Requested root epoch'));
  });

  it('of an application count only where roots are registered', async () => {
    await expect(policyOf({ currentAppEpoch: 1 }).authorizeApp(MACHINE)).rejects.toThrow('Root epoch not registered');
  });

  it('are told about any application', async () => {
    const both = (id: string) => Promise.all([staying().appEpoch(id), staying().appRootEpoch(id)]);
    expect([await both(appId), await both(OTHER_APP)]).toEqual([
      [2, 0],
      [0, undefined],
    ]);
  });

  it('are listed for the well-formed entries, and for none of an unusable file', () => {
    const listed = ({ epochSource: source }: FilePolicy) =>
      source.kind === 'listed' && [source.appEpochs(), source.deployable(), source.leakMarks()];
    const apps = { [appId]: { ...ENTRY, ...LEAK }, [OTHER_APP]: {}, ['0e'.repeat(20)]: null };
    const appEpochs = new Map(Object.entries({ [appId]: 2, [OTHER_APP]: 0 }));
    expect(listed(policyOf({}, { apps }))).toEqual([appEpochs, [appId], new Map([[appId, 1]])]);
    expect(listed(policyOf({}, {}, { apps: null }))).toEqual([undefined, [], new Map()]);
  });

  it('are in the description of the policy', async () => {
    expect(await staying().info()).toMatchObject({ gatewayAppId: 'gw', rootEpoch: 1, chainId: 0n });
    expect(await policyOf().info()).toMatchObject({ rootEpoch: null });
  });
});

it('is no development policy, knows both device ids itself, and has a minimum for SEV-SNP', async () => {
  const sevSnpTcbRequirements = [{ cpuid: '00a00f11', bootloader: 1, tee: 2, snp: 3, microcode: 4 }];
  const policy = policyOf({}, { sevSnpTcbRequirements });
  expect([policy.development, await policy.usesLegacyDeviceIds()]).toEqual([false, false]);
  expect(await policy.sevSnpTcbRequirements()).toEqual(sevSnpTcbRequirements);
});

describe('an unusable part', () => {
  const enclave: BootInfo = { ...MACHINE, teeVariant: 'dstack-nitro-enclave', tcbStatus: '' };
  const outcome = (decision: Promise<unknown>): Promise<string> =>
    decision.then(() => 'allowed').catch(({ message }: Error) => message);

  it.each([
    ['general', 'unusable unusable unusable'],
    ['apps', 'unusable unusable allowed'],
    ['kms', 'allowed allowed unusable'],
  ])('stops only those who depend on it: %s', async (part, expected) => {
    const policy = policyOf({}, {}, { [part]: null });
    const decisions = [policy.authorizeApp(MACHINE), policy.authorizeApp(enclave), policy.authorizeKms(MACHINE)];
    expect((await Promise.all(decisions.map(outcome))).join(' ')).toBe(expected);
  });

  it('gives no answer about roots or key names', async () => {
    const policy = policyOf({}, {}, { general: null, apps: null });
    for (const ask of [() => policy.currentRoot(), () => policy.exists(appId, 'a')])
      await expect(ask()).rejects.toBe(problem);
    expect(await policy.hasEpochs()).toBe(false);
  });

  it('may be a single entry, which neither allows nor denies', async () => {
    await expect(policyOf({ devices: 'any' }).authorizeApp(MACHINE)).rejects.toEqual(
      refusedWith('BACKEND_ANSWER_INVALID', 'malformed entry'),
    );
  });
});

it('waives the proof only for an entry that says so', async () => {
  const waiver = { insecureKeysWithoutProof: true };
  expect(await policyOf(waiver).authorizeApp(MACHINE)).toMatchObject(waiver);
  expect(await policyOf().authorizeApp(MACHINE)).not.toHaveProperty('insecureKeysWithoutProof');
});

it('vouches for no image on a platform that the default leaves out', () => {
  expect(policyOf().advise('app', MACHINE).allowsImage).toBe(true);
  expect(policyOf().advise('app', { ...MACHINE, ...ON_GCP }).allowsImage).toBe(false);
});
