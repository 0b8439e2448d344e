import { existsSync } from 'node:fs';
import { parse as parseToml } from 'smol-toml';
import { expect, it } from 'vitest';
import { draftFleetFile } from '../../../../src/cli/fleet/takeover/first-file.ts';
import { readFleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { valueAt } from '../../../../src/lib/config/merge.ts';
import { dstack } from '../../../support/bin/run-dstack.ts';
import { StoredFolder } from '../../../support/released-cloud-guide/stored-folder.ts';

async function draft(folder: StoredFolder): Promise<string> {
  const lines: string[] = [];
  const questions = await draftFleetFile(folder.fleetFile, (line) => lines.push(line));
  return [...lines, ...questions.map(({ text }) => text)].join('\n');
}

function answer(folder: StoredFolder): void {
  folder.edit('fleet.toml', 'project = ""', 'project = "ours"');
  folder.edit('fleet.toml', 'allow_from = []', 'allow_from = ["192.0.2.1"]');
}

it('writes only fleet.toml, and asks with status 4 until it has what the old files lack', async () => {
  const folder = new StoredFolder();
  folder.write('settings.sh', `touch ${folder.path('was-run')}\n${folder.read('settings.sh')}`);
  const before = folder.hashes();
  const first = await dstack(['fleet', 'apply', '-f', folder.fleetFile]);
  expect(first.status, first.stderr).toBe(4);
  expect(String(first.stdout)).toMatch(/^Wrote .*Your turn:.*set gcp\.project.*set gcp\.allow_from/s);
  const drafted = folder.hashes();
  expect(drafted).toEqual({ ...before, 'fleet.toml': expect.any(String) });
  expect(folder.read('fleet.toml')).not.toMatch(/key-a|192\.0\.2\.1/);

  const second = await dstack(['fleet', 'apply', '-f', folder.fleetFile, '--json']);
  expect(second.status).toBe(4);
  expect(JSON.parse(String(second.stdout)).findings).toHaveLength(2);
  expect(folder.hashes()).toEqual(drafted);
  answer(folder);
  expect(await draft(folder)).toBe('');
});

it('gives the fleet the serving machine, the application and the settings of kms.toml', async () => {
  const folder = new StoredFolder();
  await draft(folder);
  answer(folder);
  const fleet = readFleetFile(folder.fleetFile);
  expect(fleet).toMatchObject({
    migration: null,
    unfitForNewMachines: null,
    gcp: { domain: 'example.com' },
    replicas: [{ name: 'kms-1', zone: 'us-central1-a', shape: { image: expect.stringMatching(/@sha256:(d1){32}$/) } }],
    apps: [{ name: 'web', id: folder.read('web.id').trim(), file: folder.path('web/docker-compose.yaml') }],
  });
  for (const key of ['core.auth_api', 'core.backup', 'core.gcp_projects', 'core.audit', 'rpc'])
    expect(valueAt(fleet.settings, key), key).toEqual(valueAt(parseToml(folder.read('kms.toml')), key));
});

it('names a weak choice that it carries over', async () => {
  const folder = new StoredFolder();
  folder.edit('kms.toml', '[core]\n', '[core]\nenforce_self_authorization = false\n');
  expect(await draft(folder)).toContain('Set settings.core.insecure_skip_self_authorization = true');
  expect(folder.read('fleet.toml')).not.toContain('enforce_self_authorization');
});

it('takes the project from the state of dstack-cloud, and leaves a removed machine out', async () => {
  const folder = new StoredFolder();
  folder.write('kms-1/state.json', '{"project": "ours", "status": "REMOVED"}');
  expect(await draft(folder)).not.toContain('gcp.project');
  expect(parseToml(folder.read('fleet.toml'))).toMatchObject({ gcp: { project: 'ours' } });
  expect(folder.read('fleet.toml')).not.toContain('[[replica]]');
});

it('writes the same file from files with CRLF and a byte order mark', async () => {
  const [plain, windows] = [new StoredFolder(), new StoredFolder()];
  windows.saveAllForWindows();
  await Promise.all([draft(plain), draft(windows)]);
  expect(windows.read('fleet.toml')).toBe(plain.read('fleet.toml'));
});

const MANIFEST = 'kms-1/shared/app-compose.json';

it.each<[string, (folder: StoredFolder) => void, RegExp]>([
  [
    'a next root',
    (one) => one.write('root-1.json', one.read('root-0.json').replace(/("ca_pubkey": ?"\w+)/, '$100')),
    /while a root is pending: .*root-1\.json/,
  ],
  ['an unverified root', (one) => one.write('root.new', one.read('root-0.json')), /pending: .*root\.new was never/],
  ['no root', (one) => one.remove('root-0.json'), /root-0\.json is missing/],
  ['a gap in the roots', (one) => one.write('root-2.json', '{}'), /root-1\.json is missing/],
  ['a cut root', (one) => one.write('root-0.json', '{"ca_pubkey": "30'), /root-0\.json .*JSON/],
  ['a root without keys', (one) => one.write('root-0.json', '{}'), /root-0\.json is damaged/],
  ['a damaged certificate', (one) => one.write('kms-1/root-ca.pem', 'x'), /root-ca\.pem is neither/],
  ['damaged settings', (one) => one.write('kms.toml', '[core'), /kms\.toml is not valid TOML/],
  ['no project file', (one) => one.remove('kms-1/app.json'), /kms-1\/app\.json is missing/],
  ['no manifest', (one) => one.remove(MANIFEST), /app-compose\.json is missing/],
  ['an empty manifest', (one) => one.write(MANIFEST, '{}'), /app-compose\.json is damaged/],
  ['a manifest without YAML', (one) => one.write(MANIFEST, '{"docker_compose_file": "a: *b"}'), /is damaged/],
  ['an empty id', (one) => one.write('web.id', '\n'), /web\.id is damaged/],
  ['an unusable name', (one) => one.write('My_App.id', one.read('web.id')), /Rename .*My_App\.id/],
  ['a change with a number', (one) => one.write('changes/1.json', '{}'), /these names: .*changes\/1\.json/],
  ['a workload named audit', (one) => one.write('audit/app.json', '{}'), /these names: .*audit/],
])('refuses a folder with %s, and writes nothing', async (_name, spoil, message) => {
  const folder = new StoredFolder();
  spoil(folder);
  const before = folder.hashes();
  await expect(draft(folder)).rejects.toMatchObject({ name: 'CommandError', message: expect.stringMatching(message) });
  expect(folder.hashes()).toEqual(before);
});

it('leaves any other folder with a kms.toml alone', async () => {
  const folder = new StoredFolder();
  for (const file of ['functions.sh', 'settings.sh']) folder.remove(file);
  expect(await draft(folder)).toBe('');
  expect(existsSync(folder.fleetFile)).toBe(false);
});

it.each(['status', 'backup', 'rotate', 'allow web', 'revoke web'])(
  'refuses `%s` before the takeover',
  async (words) => {
    const { status, stderr } = await dstack(['fleet', ...words.split(' '), '-f', new StoredFolder().fleetFile]);
    expect([status, stderr]).toEqual([1, expect.stringContaining('is not taken over yet. Run `dstack fleet apply`')]);
  },
);
