import { expect, it } from 'vitest';
import { unwrittenPlatformRules } from '../../../src/cli/chain/platforms.ts';
import { IMAGE, newRoot, project, SOCKET } from '../../support/cli/project.ts';

const PRODUCTION = { rootCa: newRoot(), osImage: ['cd'.repeat(32)], force: true };
const saying = (...texts: string[]) => texts.map((text) => expect.stringContaining(text));

async function application() {
  const p = await project({ 'compose.yaml': `services: {web: {image: "${IMAGE}", volumes: ["${SOCKET}"]}}` });
  const initWith = async (lines: string, force = true): Promise<string[]> => {
    p.write('dstack-app.toml', `[production]\n${lines}`);
    return (await p.init({ ...PRODUCTION, force })).warnings;
  };
  return { ...p, initWith };
}

it('names tdx by default, and leaves a file that names no platform until it is forced', async () => {
  const p = await application();
  expect(await p.initWith('', false)).toEqual([]);
  const measured = p.read('app-compose.json');
  const { platforms, ...released } = JSON.parse(p.read('expect.json'));
  expect(platforms).toEqual(['tdx']);
  p.write('expect.json', `${JSON.stringify(released, null, 2)}\n`);
  expect([await p.initWith('', false), p.expected().platforms]).toEqual([[], undefined]);
  await expect(p.initWith('platforms = ["tdx"]', false)).rejects.toThrow('+ platforms tdx');
  expect(await p.initWith('')).toEqual(saying('no longer accepts machines on'));
  expect([p.expected().platforms, p.expected().appId, p.read('app-compose.json')]).toEqual([
    ['tdx'],
    released.appId,
    measured,
  ]);
});

it('names sev-snp by default for the key provider of that name', async () => {
  const p = await application();
  p.write('dstack-app.toml', 'key_provider = "sev-snp"');
  await p.init({ osImage: PRODUCTION.osImage });
  expect(p.expected().platforms).toEqual(['sev-snp']);
});

it('opens nothing when a setting is left out, and names what a changed one opens', async () => {
  const p = await application();
  for (const lines of ['gcp_projects = [12, "34"]', '', 'platforms = ["gcp-tdx"]']) {
    expect(await p.initWith(lines)).toEqual([]);
    expect(p.expected()).toMatchObject({ platforms: ['gcp-tdx'], gcpProjects: ['12', '34'] });
  }
  expect(await p.initWith('platforms = ["tdx"]')).toEqual(saying('no longer', 'now also accepts machines on tdx'));
  await expect(p.initWith('platforms = ["tdx", "gcp-tdx"]')).rejects.toThrow('add gcp_projects');
});

it.each([
  ['[production]\nplatforms = []', 'must list a platform'],
  ['[production]\nplatforms = ["azure"]', 'production.platforms.0'],
  ['[production]\ngcp_projects = ["my-project"]', 'not its id or name'],
  ['[production]\nplatforms = ["tdx"]\ngcp_projects = [1]', 'must have "gcp-tdx"'],
  ['platforms = ["tdx"]', 'belongs under [production]'],
])('refuses %j', async (settings, cause) => {
  const p = await application();
  p.write('dstack-app.toml', settings);
  await expect(p.init(PRODUCTION)).rejects.toThrow(cause);
  expect(p.has('expect.json')).toBe(false);
});

it('follows the platform of a development system, and takes none into production', async () => {
  const p = await application();
  const image = 'ef'.repeat(32);
  const root = p.enterDevelopment(image);
  await p.init();
  p.enterDevelopment(image, root, 'tdx');
  expect((await p.init()).written).toEqual([]);
  for (const platform of ['tdx', 'gcp-tdx', 'sev-snp']) {
    p.enterDevelopment(image, root, platform);
    await p.init({ force: true });
    expect(p.expected().platforms).toEqual([platform]);
    expect(p.expected().gcpProjects).toEqual(platform === 'gcp-tdx' ? ['12'] : undefined);
  }
  await p.init({ ...PRODUCTION, newId: true });
  expect(p.expected().platforms).toEqual(['tdx']);
});

it('has `dstack chain` say what it leaves out of the contract of this application', async () => {
  const p = await application();
  await p.initWith('');
  const { appId, composeHashes } = p.expected();
  await p.initWith('gcp_projects = [12]');
  for (const options of [{ appId: `0x${appId}` }, { composeHash: [`0x${composeHashes?.[0]}`] }] as const)
    expect([...unwrittenPlatformRules(p.folder, options)]).toEqual(saying('names gcp-tdx'));
  expect([...unwrittenPlatformRules(p.folder, { appId: `0x${'00'.repeat(20)}` })]).toEqual([]);
});
