import { expect, it } from 'vitest';
import { IMAGE, newRoot, project, SOCKET } from '../../support/cli/project.js';

const COMPOSE = `services: {web: {image: '${IMAGE}', volumes: ['${SOCKET}'], environment: [PORT]}}`;
const FORCE = { osImage: ['cd'.repeat(32)], appId: 'ab'.repeat(20), force: true };
const WITH_KMS = { ...FORCE, rootCa: newRoot() };
const RULE = 'PORT: int(1..=1024)';
const beside = (members: object) => project({ 'compose.yaml': COMPOSE, 'app-compose.json': JSON.stringify(members) });

it.each(['local', 'tpm', 'sev-snp'])('keeps the provider %s, or saves the file that opens its disk', async (name) => {
  const p = await beside({ key_provider: name, ...(name === 'local' && { key_provider_id: 'ab'.repeat(32) }) });
  await p.init(FORCE);
  expect(p.members()).toMatchObject({ key_provider: name, local_key_provider_enabled: name === 'local' });
  const before = p.read('app-compose.json');
  const warnings = (await p.init(WITH_KMS)).warnings.join('\n');
  expect(warnings).toContain('cannot open its disk');
  expect(p.read(/app-compose\.\w{8}\.json/.exec(warnings)?.[0] ?? '')).toBe(before);
});

it.each<[object, string]>([
  [{ key_provider: 'future' }, 'not "future"'],
  [{ key_provider: { mpc: 3 } }, 'key_provider is not a text'],
  [{ allowed_envs: RULE }, 'allowed_envs that is no list'],
  [{ allowed_envs: ['PORT: port'] }, '"PORT: port"'],
  [{ allowed_envs: [{ PORT: 'int' }] }, '{"PORT":"int"}'],
])('does not replace %j', async (members, name) => {
  const p = await beside(members);
  await expect(p.init(WITH_KMS)).rejects.toThrow(name);
  expect(p.members()).toEqual(members);
});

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
