import { expect, it } from 'vitest';
import { PLATFORMS } from '../../src/attestation/tee-variant.ts';
import { allow, listPolicy, revoke } from '../../src/cli/policy/command.ts';
import type { PolicyOptions } from '../../src/cli/policy/options.ts';
import { leaked, move, stay } from '../../src/cli/policy/epochs.ts';
import { allowKms } from '../../src/cli/policy/kms-and-roots.ts';
import { readSettings } from '../../src/cli/shared/project/settings.ts';
import { IMAGE, newRoot, osImage, project } from '../support/cli/project.ts';

const appId = 'ab'.repeat(20);
const HASH = 'cd'.repeat(32);
const GCP = { platforms: ['gcp-tdx'], gcpProjects: ['12'] };
const saying = (...texts: string[]) => texts.map((text) => expect.stringContaining(text));

/** An application with these production settings, and a policy in which it may have an entry with these rules. */
async function site(settings: string, present?: object) {
  const apps = present && { [appId]: { composeHashes: [HASH], allowAnyDevice: true, ...present } };
  const p = await project({
    'compose.yaml': `services: {web: {image: "${IMAGE}"}}`,
    'policy.json': JSON.stringify({ apps, rootEpochs: [{ caPubkey: '01', k256Pubkey: '02' }] }),
  });
  await p.init({ osImage, rootCa: newRoot(), appId });
  // Earlier releases also wrote files that name no platform or no project.
  p.write('dstack-app.toml', `[production]\n${settings}`);
  const { gcp_projects: projects, platforms: named = projects && ['gcp-tdx'] } = readSettings(p.folder).production;
  p.write('expect.json', JSON.stringify({ version: 1, ...p.expected(), platforms: named, gcpProjects: projects }));
  const options = { policy: p.at('policy.json'), json: false, appId };
  return {
    ...p,
    options,
    allow: async (more: Partial<PolicyOptions> = {}) =>
      (await allow(p.at('app-compose.json'), { ...options, ...more })).warnings,
    rules() {
      const { platforms, gcpProjects } = JSON.parse(p.read('policy.json')).apps[appId];
      return { platforms, gcpProjects };
    },
  };
}

it.each([
  ['', {}],
  ['platforms = ["tdx"]', { platforms: ['tdx'] }],
  ['platforms = ["gcp-tdx"]', { platforms: ['gcp-tdx'] }],
  ['gcp_projects = [12]', GCP],
])('gives a new entry what its owner has named: %j', async (settings, rules) => {
  const s = await site(settings);
  expect(await s.allow()).toEqual([]);
  expect(s.rules()).toEqual(rules);
});

it.each([
  ['gcp_projects = [12]', {}, ['with --platform gcp-tdx --gcp-project 12', 'also gets keys on tdx, nitro']],
  ['', GCP, []],
  ['gcp_projects = [12]', GCP, []],
  ['platforms = ["gcp-tdx"]', GCP, []],
  ['platforms = ["tdx"]', GCP, ['meant for tdx', 'also gets keys on gcp-tdx']],
  ['gcp_projects = [12, 34]', GCP, ['meant for gcp-tdx in project 34']],
])("lets no owner's file change an existing entry: %j beside %j", async (settings, present, warnings) => {
  const s = await site(settings, present);
  expect(await s.allow()).toEqual(saying(...warnings));
  expect(s.rules()).toEqual(present);
});

it.each<[object, Partial<PolicyOptions>, object, string]>([
  [{}, { platform: ['tdx'] }, { platforms: ['tdx'] }, 'no longer get keys on nitro.'],
  [{}, { platform: ['tdx', 'sev-snp'] }, { platforms: ['tdx', 'sev-snp'] }, 'also get keys on sev-snp'],
  [{ gcpProjects: ['12'] }, { platform: ['tdx'] }, { ...GCP, platforms: ['gcp-tdx', 'tdx'] }, 'also get keys on tdx'],
  [{ platforms: ['gcp-tdx'] }, { gcpProject: ['12'] }, GCP, 'no longer get keys on gcp-tdx in other projects'],
  [
    { platforms: ['tdx'] },
    { gcpProject: ['12'] },
    { ...GCP, platforms: ['tdx', 'gcp-tdx'] },
    'also get keys on gcp-tdx in project 12',
  ],
  [GCP, { gcpProject: ['34'] }, { ...GCP, gcpProjects: ['12', '34'] }, 'also get keys on gcp-tdx in project 34'],
])('adds to %j the options %j, and says who gains or loses', async (present, options, rules, warning) => {
  const s = await site('', present);
  expect(await s.allow(options)).toContainEqual(expect.stringContaining(warning));
  expect(s.rules()).toEqual(rules);
  expect(await s.allow(options)).toEqual([]);
});

it.each<[object, Partial<PolicyOptions>, object]>([
  [{}, { platform: ['nitro'] }, { platforms: ['tdx'] }],
  [{ gcpProjects: ['12'] }, { platform: ['gcp-tdx'] }, { platforms: [] }],
  [GCP, { gcpProject: ['12'] }, { ...GCP, gcpProjects: [] }],
])('revokes from %j the options %j, and opens nothing', async (present, options, rules) => {
  const s = await site('', present);
  await revoke(undefined, { ...s.options, ...options });
  expect(s.rules()).toEqual(rules);
  expect(s.read('policy.json')).toContain(HASH);
  await expect(revoke(undefined, { ...s.options, ...options })).rejects.toThrow('does not allow');
});

it('refuses a revocation that it cannot express', async () => {
  const { options } = await site('', { platforms: ['gcp-tdx'] });
  await expect(revoke(undefined, { ...options, gcpProject: ['12'] })).rejects.toThrow('any project');
  await expect(revoke(undefined, { ...options, composeHash: HASH, platform: ['tdx'] })).rejects.toThrow('all versions');
});

it('names the platform of an enclave', async () => {
  const s = await site('');
  expect((await allow(undefined, { ...s.options, composeHash: HASH, osImage: [HASH] })).warnings).toEqual([]);
  expect(s.rules()).toEqual({ platforms: ['nitro'] });
});

it('lists the image of an enclave for one application only, in whatever order it is allowed', async () => {
  const s = await site('');
  const [first, second] = [s.options, { ...s.options, appId: 'ef'.repeat(20) }];
  const shared = `${appId} and ${second.appId} would list the same enclave image`;
  await allow(undefined, { ...first, composeHash: HASH, osImage: [HASH] });
  const before = s.read('policy.json');
  await expect(allow(undefined, { ...second, composeHash: HASH, osImage: [HASH] })).rejects.toThrow(shared);
  await expect(allow(undefined, { ...second, composeHash: HASH })).rejects.toThrow(shared);
  expect(s.read('policy.json')).toBe(before);

  const version = '12'.repeat(32);
  for (const options of [first, second]) await allow(undefined, { ...options, composeHash: version });
  await expect(allow(undefined, { policy: first.policy, json: false, osImage: [version] })).rejects.toThrow(shared);
});

it('goes on editing a policy in which two entries share an image already', async () => {
  const s = await site('');
  const entry = { composeHashes: [HASH], allowAnyDevice: true };
  s.write('policy.json', JSON.stringify({ osImages: [HASH], apps: { [appId]: entry, ['ef'.repeat(20)]: entry } }));
  await allow(undefined, { ...s.options, composeHash: '12'.repeat(32) });
  expect(s.read('policy.json')).toContain('12'.repeat(32));
});

it.each([
  ['{}', 1],
  ['{"osImages": [], "apps": {}}', 1],
  [`{"osImages": ["${HASH}"]}`, undefined],
  [`{"apps": {"${'ef'.repeat(20)}": {}}}`, undefined],
  ['{"osImage": []}', undefined],
])('gives %s the revision %s with its next edit', async (text, revision) => {
  const s = await site('');
  s.write('policy.json', text);
  await s.allow();
  expect(JSON.parse(s.read('policy.json')).revision).toBe(revision);
});

it.each([
  ['dstack-dev.json', { platforms: PLATFORMS }],
  ['expect.json', {}],
])('copies nothing beside an empty %s', async (name, rules) => {
  const s = await site('platforms = ["tdx"]');
  s.write(name, '{}');
  expect(await s.allow()).toEqual([]);
  expect(s.rules()).toEqual(rules);
});

it('confines KMSs only by an option', async () => {
  const s = await site('');
  const options = { ...s.options, measurement: [HASH] };
  expect((await allowKms(options)).warnings).toEqual([]);
  expect((await allowKms({ ...options, gcpProject: ['12'] })).warnings?.at(-1)).toContain(
    'KMSs no longer get keys on tdx',
  );
  expect((await allowKms(options)).warnings).toEqual(saying('[gcp-tdx]'));
  expect(JSON.parse(s.read('policy.json')).kms).toMatchObject(GCP);
});

it('does not confine the KMSs that the command does not name', async () => {
  const s = await site('');
  const second = 'ef'.repeat(32);
  await allowKms({ ...s.options, measurement: [HASH] });
  const before = s.read('policy.json');
  const onGcp = { ...s.options, measurement: [second], gcpProject: ['12'] };
  await expect(allowKms(onGcp)).rejects.toThrow(`add --measurement ${HASH}`);
  expect(s.read('policy.json')).toBe(before);
  await allowKms({ ...onGcp, measurement: [second, HASH], platform: ['tdx'] });
  expect(JSON.parse(s.read('policy.json')).kms.platforms).toEqual(['tdx', 'gcp-tdx']);
});

it('keeps and shows both fields through other edits', async () => {
  const s = await site('', GCP);
  for (const command of [stay, move, leaked]) await command(s.options);
  await s.allow();
  await revoke(undefined, s.options);
  expect((await listPolicy(s.options)).json).toMatchObject({ apps: { [appId]: GCP } });
  for (const isTerminal of [true, false])
    expect((await listPolicy(s.options, isTerminal)).text.join('\n')).toMatch(/platforms +gcp-tdx[^]*gcpProjects +12/);
});
