import { chmodSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { allow, listPolicy, revoke } from '../../src/cli/policy/command.ts';
import { policyCommand } from '../../src/cli/policy/definition.ts';
import { servePolicy } from '../../src/cli/policy/serve.ts';
import { scratch } from '../support/native/addon.ts';
import { refusedWith } from '../support/refused-with.ts';

const appId = 'ab'.repeat(20);
const hash = (n: number): string => `c${n}`.repeat(32);
const HEAD = `{\r\n\t"kms": {"mrAggregated": [],   "allowAnyDevice": true},\r\n`;
const ENTRY = {
  composeHashes: [`0x${hash(0).toUpperCase()}`],
  allowAnyDevice: true,
  declaredKeys: ['a'],
  platforms: ['tdx'],
};
const POLICY = `${HEAD}\t"apps": {"0x${appId.toUpperCase()}": ${JSON.stringify(ENTRY)}}\r\n}`;

async function fileWith(text: string) {
  const policy = join(await scratch(), 'policy.json');
  writeFileSync(policy, text);
  return { policy, json: true };
}

it('shows the change, and keeps layout, mode and links', async () => {
  const { policy } = await fileWith(POLICY);
  chmodSync(policy, 0o660);
  symlinkSync(policy, `${policy}.link`);
  const options = { policy: `${policy}.link`, json: true, appId, composeHash: hash(1) };
  const added = [`apps.${appId}.composeHashes ${hash(1)}`];
  expect((await allow(undefined, { ...options, dryRun: true })).json).toMatchObject({ added, written: false });
  expect(readFileSync(policy, 'utf8')).toBe(POLICY);
  expect((await allow(undefined, options)).json).toMatchObject({ added, removed: [], written: true });
  expect((await allow(undefined, options)).json).toMatchObject({ added: [], written: false });
  expect(readFileSync(policy, 'utf8')).toContain(HEAD);
  expect((await listPolicy({ policy, json: true })).text).toContain(added[0]);
  expect(statSync(policy).mode & 0o777).toBe(0o660);
  expect(readdirSync(dirname(policy))).toHaveLength(2);
});

it.each(['tdx-seal', 'future'])('allows a compose file with the key provider %s', async (provider) => {
  const file = await fileWith(POLICY);
  const compose = join(dirname(file.policy), 'app-compose.json');
  writeFileSync(compose, JSON.stringify({ manifest_version: 2, name: 'a', runner: 'bash', key_provider: provider }));
  expect((await allow(compose, { ...file, appId })).json).toMatchObject({ written: true });
});

it('loses no concurrent edit, and keeps the restrictions of a revoked application', async () => {
  const file = await fileWith(POLICY);
  await Promise.all([
    revoke(undefined, { ...file, composeHash: hash(0) }),
    ...[1, 2, 3].map((n) => allow(undefined, { ...file, appId, composeHash: hash(n) })),
  ]);
  await expect(revoke(undefined, { ...file, composeHash: hash(0) })).rejects.toThrow('does not allow');
  expect((await revoke(undefined, { ...file, appId })).json).toHaveProperty('removed.length', 3);
  expect((await listPolicy(file)).json).toMatchObject({
    apps: { [appId]: { composeHashes: [], declaredKeys: ['a'] } },
  });
});

it.each([[['vault', 'sts.amazonaws.com']], [[]]])('shows and keeps the token audiences %j', async (tokenAudiences) => {
  const file = await fileWith(JSON.stringify({ apps: { [appId]: { ...ENTRY, tokenAudiences } } }));
  await revoke(undefined, { ...file, appId });
  await allow(undefined, { ...file, appId, composeHash: hash(1) });
  const { text, json } = await listPolicy(file);
  const name = `apps.${appId}.tokenAudiences`;
  expect(text.filter((line) => line.startsWith(name))).toEqual([
    name,
    ...tokenAudiences.map((one) => `${name} ${one}`),
  ]);
  expect(json).toMatchObject({ apps: { [appId]: { tokenAudiences } }, problems: [] });
});

it.each([[null], ['vault'], [['*']], [['a b']]])(
  'names the token audiences %j as a mistake',
  async (tokenAudiences) => {
    const file = await fileWith(JSON.stringify({ apps: { [appId]: { ...ENTRY, tokenAudiences } } }));
    expect(await listPolicy(file)).toMatchObject({
      status: 1,
      json: { problems: [expect.stringContaining('tokenAudiences')] },
    });
  },
);

it('adds an application with its devices, and revokes an image everywhere', async () => {
  const file = await fileWith('{}');
  const osImage = [hash(5)];
  await allow(undefined, { ...file, appId, composeHash: hash(1), device: [hash(2)], osImage });
  await allow(undefined, { ...file, osImage });
  expect((await revoke(undefined, { ...file, osImage })).json).toHaveProperty('removed.length', 2);
  expect((await listPolicy(file)).json).toMatchObject({
    apps: { [appId]: { devices: [hash(2)], allowAnyDevice: false } },
  });
});

it.each(['{"apps": {},}', '[]', '{"apps": []}', '{"apps": {}, "apps": 1}', `{"apps": {"${appId}": 1}}`])(
  'leaves %s alone',
  async (text) => {
    const file = await fileWith(text);
    await expect(allow(undefined, { ...file, appId, composeHash: hash(1) })).rejects.toMatchObject({ code: 'USAGE' });
    expect(readFileSync(file.policy, 'utf8')).toBe(text);
  },
);

it('revokes despite a mistake elsewhere, and reports that', async () => {
  const file = await fileWith(POLICY.replace('mrAggregated', 'typo'));
  expect(await revoke(undefined, { ...file, appId })).toMatchObject({ status: 1, json: { written: true } });
});

it('says that a KMS refuses an entry without devices, until one is named', async () => {
  const options = {
    ...(await fileWith(JSON.stringify({ apps: { [appId]: { composeHashes: [hash(0)] } } }))),
    appId,
    composeHash: hash(0),
  };
  const problems = [expect.stringContaining(`apps.${appId}.allowAnyDevice`)];
  expect(await allow(undefined, options)).toMatchObject({ status: 1, json: { problems } });
  expect(await allow(undefined, { ...options, device: [hash(1)] })).toMatchObject({ status: 0, warnings: [] });
});

it.each([
  ['--app-id is missing', allow, { composeHash: hash(1) }],
  ['--app-id is missing', allow, { device: [hash(1)] }],
  ['name an app-compose.json, --compose-hash', allow, { appId }],
  ['name its app-compose.json', allow, { appId: 'cd'.repeat(20), device: [hash(1)] }],
  ['name either an application', revoke, {}],
  ['name either an application', revoke, { appId, osImage: [hash(1)] }],
])('changes nothing, and says: %s', async (text, command, options) => {
  const file = await fileWith(POLICY);
  await expect(command(undefined, { ...file, ...options })).rejects.toEqual(refusedWith('USAGE', text));
  expect(readFileSync(file.policy, 'utf8')).toBe(POLICY);
});

it('refuses two versions and a list that is none', async () => {
  const file = await fileWith('{"osImages": "all"}');
  const osImage = [hash(1)];
  await expect(revoke('app-compose.json', { ...file, composeHash: hash(0) })).rejects.toEqual(
    refusedWith('USAGE', 'not both'),
  );
  await expect(allow(undefined, { ...file, osImage })).rejects.toEqual(
    refusedWith('USAGE', 'must have a list at osImages'),
  );
});

it('gives up on a lock of release 0.3, and leaves it in place', async () => {
  const file = await fileWith(POLICY);
  writeFileSync(`${file.policy}.lock`, '');
  let now = performance.now();
  vi.spyOn(performance, 'now').mockImplementation(() => (now += 6000));
  await expect(revoke(undefined, { ...file, appId })).rejects.toEqual(
    refusedWith('UNAVAILABLE', 'another command is editing'),
  );
  expect(readdirSync(dirname(file.policy))).toEqual(['policy.json', 'policy.json.lock']);
});

it('serves nothing with half of a key pair, or at an address without a valid port', async () => {
  const options = { ...(await fileWith(POLICY)), listen: { host: '127.0.0.1', port: 0 } };
  for (const half of [{ cert: 'cert.pem' }, { key: 'key.pem' }])
    await expect(servePolicy({ ...options, ...half })).rejects.toEqual(refusedWith('USAGE', 'both --cert and --key'));
  const serve = policyCommand(null).commands.find((command) => command.name() === 'serve');
  serve?.exitOverride().configureOutput({ writeErr() {} });
  for (const address of ['127.0.0.1', '127.0.0.1:65536'])
    expect(() => serve?.parseOptions(['--listen', address])).toThrow(
      refusedWith('commander.invalidArgument', 'no host and port'),
    );
});
