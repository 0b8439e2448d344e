import { expect, it } from 'vitest';
import { policyDigest } from '../../../../src/kms/policy/file/policy-digest.ts';
import { type AppRules, type GeneralRules, POLICY_FORMAT } from '../../../../src/kms/policy/file/policy-format.ts';

const [ID, A, B] = ['ab'.repeat(20), 'aa'.repeat(32), 'bb'.repeat(32)];
const ROOTS = [A, B].map((key) => ({ caPubkey: key, k256Pubkey: key }));
const ENTRY = { composeHashes: [A, B], devices: [A], currentAppEpoch: 1 };
const POLICY = { gatewayAppId: ID, osImages: [A, B], rootEpochs: ROOTS, apps: { [ID]: ENTRY } };
const digest = (json: object): string => policyDigest(POLICY_FORMAT.understand(json).parts);
const loud = (hex: string): string => `0x${hex.toUpperCase()}`;

it('is the same for every spelling', () => {
  const entry = { ...ENTRY, composeHashes: [B, loud(A), B], allowAnyDevice: false, requireSessionBinding: false };
  const defaults = { allowedTcbStatuses: ['UpToDate'], currentRootEpoch: 0, kms: {} };
  const other = { ...defaults, ...POLICY, gatewayAppId: loud(ID), osImages: [loud(B), A], apps: { [loud(ID)]: entry } };
  expect(digest(other)).toBe(digest(POLICY));
});

it('stays the same in later releases, since replicas of two releases compare it', () => {
  expect(digest(POLICY)).toMatchInlineSnapshot(`"7a1b38630d71bf4d505a6c3c7d1b18efd4d3ee0d59248837ded23c460f8eb0da"`);
});

it('differs for every field', () => {
  const general: Record<keyof GeneralRules, unknown> = {
    gatewayAppId: 'any',
    kmsContractAddr: ID,
    chainId: 1,
    appImplementation: ID,
    osImages: [A],
    allowedTcbStatuses: [],
    allowedAdvisoryIds: ['INTEL-SA-00001'],
    sevSnpTcbRequirements: [],
    rootEpochs: ROOTS.toReversed(),
    currentRootEpoch: 1,
    leakedRootEpoch: 0,
    leakedComposeHashes: [A],
  };
  const app: Record<keyof AppRules | 'typo', unknown> = {
    composeHashes: [A],
    devices: [B],
    allowAnyDevice: true,
    currentAppEpoch: 0,
    rootEpoch: 0,
    leak: { appEpoch: 0, composeHashes: [] },
    osImages: [A],
    launchTickets: [],
    minimumGpus: 1,
    minimumGpuDriver: '550.90.07',
    minimumGpuVbios: '96.00.9F.00.01',
    requireSessionBinding: true,
    insecureKeysWithoutProof: true,
    identityNames: ['a.example.com'],
    tokenAudiences: [],
    declaredKeys: [],
    enforceDeclaredKeys: true,
    platforms: [],
    gcpProjects: [],
    typo: 1,
  };
  const digests = [
    ...[{}, 1, { mrAggregated: [A] }, { mrAggregated: [A], devices: [A] }].map((kms) => digest({ ...POLICY, kms })),
    digest({ ...POLICY, kms: { mrAggregated: [A], allowAnyDevice: true } }),
    ...Object.entries(general).map(([field, value]) => digest({ ...POLICY, [field]: value })),
    ...Object.entries(app).map(([field, value]) => digest({ ...POLICY, apps: { [ID]: { ...ENTRY, [field]: value } } })),
  ];
  expect([...new Set(digests)]).toEqual(digests);
});

it('tells an empty list from an absent one, wherever the schema does', () => {
  const policies = {
    general: (fields: object) => fields,
    kms: (fields: object) => ({ kms: fields }),
    app: (fields: object) => ({ apps: { [ID]: fields } }),
  };
  const compared: string[] = [];
  for (const [place, policyWith] of Object.entries(policies)) {
    const { general, kms, apps } = POLICY_FORMAT.understand(policyWith({})).parts;
    for (const [field, absent] of Object.entries({ general, kms, app: apps?.get(ID) }[place] ?? {})) {
      const empty = policyWith({ [field]: [] });
      if (Array.isArray(absent) || POLICY_FORMAT.understand(empty).problems.length > 0) continue;
      expect(digest(empty), `${place}.${field}`).not.toBe(digest(policyWith({})));
      compared.push(`${place}.${field}`);
    }
  }
  expect(compared).toEqual(
    expect.arrayContaining(['general.sevSnpTcbRequirements', 'kms.platforms', 'app.launchTickets']),
  );
});

it('is the same for projects with and without the platform that they imply', () => {
  expect(digest({ kms: { gcpProjects: [12] } })).toBe(digest({ kms: { gcpProjects: ['12'], platforms: ['gcp-tdx'] } }));
});

it('is that of dstack-node 0.5 for empty lists and zeros', () => {
  const empty = { launchTickets: [], tokenAudiences: [], declaredKeys: [], rootEpoch: 0, minimumGpus: 0 };
  const entry = { ...ENTRY, ...empty, leak: { appEpoch: 0, composeHashes: [] } };
  expect(digest({ ...POLICY, sevSnpTcbRequirements: [], apps: { [ID]: entry } })).toBe(
    '75c09d711d85874b8f8a610779a568056ca41a4429e08a90a5d6f990ffdf2efb',
  );
});
