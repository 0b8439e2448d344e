import { expect, it } from 'vitest';
import { IMAGE, newRoot, project, SOCKET } from '../../support/cli/project.ts';

const COMPOSE = `services: {web: {image: '${IMAGE}', volumes: ['${SOCKET}'], environment: [PORT]}}`;
const FORCE = { osImage: ['cd'.repeat(32)], appId: 'ab'.repeat(20), force: true };
const WITH_KMS = { ...FORCE, rootCa: newRoot() };
const RULE = 'PORT: int(1..=1024)';
const beside = (members: object) => project({ 'compose.yaml': COMPOSE, 'app-compose.json': JSON.stringify(members) });

it.each(['local', 'tpm', 'sev-snp', 'tdx-seal', 'future'])(
  'keeps the provider %s, or saves the file that opens its disk',
  async (name) => {
    const p = await beside({ key_provider: name, ...(name === 'local' && { key_provider_id: 'ab'.repeat(32) }) });
    await p.init(FORCE);
    expect(p.members()).toMatchObject({ key_provider: name, local_key_provider_enabled: name === 'local' });
    const before = p.read('app-compose.json');
    const warnings = (await p.init(WITH_KMS)).warnings.join('\n');
    expect(warnings).toContain('cannot open its disk');
    expect(p.read(/app-compose\.\w{8}\.json/.exec(warnings)?.[0] ?? '')).toBe(before);
  },
);

it.each<[object, string]>([
  [{ key_provider: 'sev_snp' }, 'must be "sev-snp"'],
  [{ key_provider: { mpc: 3 } }, 'key_provider is not a text'],
  [{ allowed_envs: RULE }, 'allowed_envs that is no list'],
  [{ allowed_envs: ['PORT: port'] }, '"PORT: port"'],
  [{ allowed_envs: [{ PORT: 'int' }] }, '{"PORT":"int"}'],
])('does not replace %j', async (members, name) => {
  const p = await beside(members);
  await expect(p.init(WITH_KMS)).rejects.toThrow(name);
  expect(p.members()).toEqual(members);
});

it('carries a key provider that it does not know, and says so', async () => {
  const p = await project({
    'compose.yaml': COMPOSE,
    'dstack-app.toml': 'key_provider = "future"\nkey_provider_id = "ab"',
  });
  expect((await p.init(FORCE)).warnings).toEqual([expect.stringContaining('does not know the key provider "future"')]);
  expect(p.members()).toMatchObject({ key_provider: 'future', key_provider_id: 'ab', kms_enabled: false });
});

it.each([{}, { manifest_version: '3', requirements: { health_check: true } }])(
  'allows the migration of disks for as long as the setting does, beside %j',
  async (edits: { requirements?: object }) => {
    const p = await beside(edits);
    await p.init(WITH_KMS);
    const without = p.read('app-compose.json');
    for (const off of ['', 'unsafe_allow_disk_migration = false']) {
      p.write('dstack-app.toml', 'unsafe_allow_disk_migration = true');
      await p.init(WITH_KMS);
      const requirements = { ...edits.requirements, unsafe_allow_disk_migration: true };
      expect(p.members()).toEqual({ ...JSON.parse(without), manifest_version: '3', requirements });
      expect((await p.init(WITH_KMS)).written).toEqual([]);
      p.write('dstack-app.toml', off);
      await p.init(WITH_KMS);
      expect(p.read('app-compose.json')).toBe(without);
    }
  },
);

it('adds no bare name beside a rule, and warns of one that is there', async () => {
  for (const entries of [[RULE], ['PORT', RULE]]) {
    const p = await beside({ docker_compose_file: COMPOSE, allowed_envs: entries });
    await p.init(WITH_KMS);
    const { written, warnings } = await p.init(WITH_KMS);
    expect([p.members()['allowed_envs'], written]).toEqual([entries, []]);
    expect(warnings).toEqual(entries.slice(1).map(() => expect.stringContaining('PORT with and without a rule')));
  }
});

it('replaces a name by the rule of the settings, for as long as they have it', async () => {
  const p = await project({ 'compose.yaml': COMPOSE });
  for (const [settings, entry] of [
    ['', 'PORT'],
    [`allowed_envs = ["${RULE}"]`, RULE],
    ['', 'PORT'],
  ] as const) {
    p.write('dstack-app.toml', settings);
    await p.init(WITH_KMS);
    expect(p.members()['allowed_envs']).toEqual([entry]);
  }
});
