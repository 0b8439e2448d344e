import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { appIdOf } from '../../../src/cli/shared/project/id-of-file.ts';
import { readAppCompose } from '../../../src/cli/shared/project/project.ts';
import { readComposeFile } from '../../../src/cli/shared/project/read-application.ts';
import { usualComposeFile } from '../../../src/cli/shared/compose/compose-files.ts';
import { IMAGE, newRoot, project } from '../../support/cli/project.ts';
import { root } from '../../support/packed-package.ts';
import { refusedWith } from '../../support/refused-with.ts';

const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex');
const [rootCa, OS_IMAGE, DEV_IMAGE] = [newRoot(), 'cd'.repeat(32), sha256('development image')];
const production = { rootCa, osImage: [OS_IMAGE], force: true };
const COMPOSE = `x-base: &base
  image: ${IMAGE}
  volumes: [{type: bind, source: /var/run/dstack.sock, target: /var/run/dstack.sock}]
services:
  web:
    <<: *base
    environment: [TOKEN, FIXED=1, 'URL=\${HOST:-$FALLBACK}/$$LITERAL'] # $COMMENT
  db:
    <<: *base
    environment: {PASSWORD: null, EMPTY: ''}
`;
const NAMES = ['FALLBACK', 'HOST', 'PASSWORD', 'TOKEN'];
const app = (settings?: string) =>
  project({ 'compose.yaml': COMPOSE, ...(settings ? { 'dstack-app.toml': settings } : {}) });

it('gives the bytes of earlier releases, in any folder and with any line ends', async () => {
  for (const text of [COMPOSE, `\ufeff${COMPOSE.replaceAll('\n', '\r\n')}`]) {
    const p = await project({ 'compose.yaml': text });
    expect((await p.init(production)).warnings).toEqual([]);
    expect(p.read('app-compose.json')).toBe(
      `{"allowed_envs":${JSON.stringify(NAMES)},"docker_compose_file":${JSON.stringify(COMPOSE)},"key_provider":"kms","key_provider_id":"${rootCa}","kms_enabled":true,"manifest_version":2,"name":"web","public_tcbinfo":true,"runner":"docker-compose"}`,
    );
    expect(p.has('dstack-app.lock')).toBe(false);
  }
});

it.each([
  ['02'.repeat(33), 'is the root public key'],
  ['ab'.repeat(32), 'is a fingerprint'],
  ['ab'.repeat(91), 'is neither'],
])('names what --root-ca %s is', async (given, reason) => {
  await expect((await app()).init({ rootCa: given })).rejects.toThrow(`--root-ca ${reason}`);
});

it('leaves an expect file without strict as it is, and adds that key for older verifiers when it is forced', async () => {
  const made = await app();
  await made.init(production);
  const { strict: _, ...released } = JSON.parse(made.read('expect.json')) as Record<string, unknown>;
  const p = await project({ 'compose.yaml': COMPOSE, 'expect.json': `${JSON.stringify(released, null, 2)}\n` });
  expect((await p.init({ ...production, force: false })).warnings).toEqual([]);
  expect(p.expected()).not.toHaveProperty('strict');
  await p.init(production);
  expect(p.expected()).toHaveProperty('strict', true);
});

it('names an override file that it leaves out', async () => {
  const p = await project({ 'compose.yaml': COMPOSE, 'compose.override.yml': '', 'other.yaml': COMPOSE });
  expect((await p.init(production)).warnings).toEqual([expect.stringContaining('compose.override.yml is left out')]);
  expect((await p.init(production, 'other.yaml')).warnings).toEqual([]);
});

it('names the .env file that Compose would read, and warns if it steers Compose', async () => {
  const p = await project({ 'compose.yaml': COMPOSE, '.env': 'TOKEN=a' });
  expect(await p.init(production)).toMatchObject({
    warnings: [],
    text: expect.arrayContaining([expect.stringMatching(/left out +\.env/)]),
  });
  p.write('.env', 'export COMPOSE_FILE=a.yaml:b.yaml');
  expect((await p.init(production)).warnings).toEqual([expect.stringContaining('its COMPOSE_FILE')]);
});

it('does not give an upgraded application a new id in silence', async () => {
  const p = await app('gateway_enabled = true');
  await p.init(production);
  const { appId = '' } = p.expected();
  p.write('expect.json', p.read('expect.json').replaceAll('\n', '\r\n'));
  expect((await p.init({ ...production, force: false })).written).toEqual([]);
  p.write('compose.yaml', `${COMPOSE}# upgraded`);
  await p.init(production);
  p.write('expect.json', '<<<<<<< HEAD');
  await expect(p.init(production)).rejects.toThrow('the application id is in no other file');
  rmSync(p.at('expect.json'));
  await expect(p.init({ ...production, force: false })).rejects.toThrow('a new id gets other keys');
  const warn = vi.fn();
  const idOfFile = () => appIdOf(p.at('app-compose.json'), readAppCompose(p.at('app-compose.json')), warn);
  expect(idOfFile).toThrow('restore it, or give --app-id');
  expect((await p.init({ ...production, force: false, appId })).warnings).toEqual([]);
  expect([idOfFile(), warn.mock.calls]).toEqual([appId, []]);
  for (const name of ['expect.json', 'dstack-app.lock']) rmSync(p.at(name));
  expect([idOfFile() === appId, warn.mock.calls]).toEqual([false, [[expect.stringContaining('a first version')]]]);
  await expect(p.init(production)).rejects.toThrow('a new id gets other keys');
});

it('knows development files in a shell that does not see their system', async () => {
  const p = await app();
  p.enterDevelopment(DEV_IMAGE);
  await p.init({ osImage: [OS_IMAGE] });
  vi.stubEnv('DSTACK_DEV_DIR', '');
  await p.init({ ...production, keepPrevious: true, appId: p.expected().appId });
  expect(p.expected()).toMatchObject({ kmsRoots: [rootCa], composeHashes: [expect.any(String)] });
});

describe('settings', () => {
  it('become members, and go again with their lines', async () => {
    const p = await app();
    await p.init(production);
    const plain = p.read('app-compose.json');
    p.write('start.sh', '\ufeffecho 1\r\n');
    p.write(
      'dstack-app.toml',
      'public_logs = true\npublic_tcbinfo = false\nallowed_envs = ["A"]\npre_launch_script = "start.sh"',
    );
    expect((await p.init(production)).text).toContainEqual(expect.stringMatching(/public +logs$/));
    expect(p.members()).toMatchObject({
      public_logs: true,
      public_tcbinfo: false,
      allowed_envs: ['A', ...NAMES],
      pre_launch_script: 'echo 1\n',
    });
    rmSync(p.at('dstack-app.toml'));
    expect((await p.init(production)).changes).toContain('app-compose.json - public_logs true');
    expect([p.read('app-compose.json'), p.has('dstack-app.lock')]).toEqual([plain, false]);
  });

  it('remember production without changing the hash', async () => {
    const p = await app();
    await p.init(production);
    p.write('root.hex', `${rootCa}\n`);
    p.write('dstack-app.toml', `[production]\nroot_ca = "root.hex"\nos_images = ["0x${OS_IMAGE.toUpperCase()}"]`);
    expect((await p.init()).written).toEqual([]);
  });

  it.each([
    ['gateway = true', 'Unrecognized key: "gateway"'],
    ['public_logs = "yes"', 'public_logs'],
    ['[production]\npublic_logs = true', 'move it above [production]'],
    ['[production]\nkms_url = "kms:8000"', 'must be a URL'],
    ['allowed_envs = ["a.b"]', 'allowed_envs.0'],
    ['pre_launch_script = "missing.sh"', 'missing.sh'],
    ['pre_launch_script = "echo\\n"', 'not its text'],
    ['[production]\ninsecure_unmeasured = []', 'move it above [production]'],
    ['insecure_unmeasured = true', 'insecure_unmeasured'],
    ['key_provider_id = "ab"', 'is for key_provider = "local"'],
    ['key_provider = "local"', '--root-ca pins a KMS'],
  ])('refuses %j', async (settings, reason) => {
    const p = await app(settings);
    await expect(p.init(production)).rejects.toThrow(reason);
    expect(p.has('expect.json')).toBe(false);
  });

  it('describe a KMS, and save the only file that opens its disk', async () => {
    const p = await app(
      `key_provider = "local"\nkey_provider_id = "${'ab'.repeat(32)}"\nno_instance_id = true\n[production]\nos_images = ["${OS_IMAGE}"]`,
    );
    p.enterDevelopment(DEV_IMAGE);
    await p.init();
    const first = p.read('app-compose.json');
    expect(p.members()).toMatchObject({
      key_provider: 'local',
      kms_enabled: false,
      local_key_provider_enabled: true,
      no_instance_id: true,
    });
    expect(p.expected()).toEqual({
      appId: sha256(first).slice(0, 40),
      composeHashes: [sha256(first)],
      osImages: [OS_IMAGE],
      platforms: ['tdx'],
      strict: true,
    });
    p.write('compose.yaml', `${COMPOSE}# 2`);
    await expect(p.init()).rejects.toThrow('cannot open its disk');
    expect((await p.init({ force: true })).warnings[0]).toContain('cannot open its disk');
    expect(p.read(`app-compose.${sha256(first).slice(0, 8)}.json`)).toBe(first);
  });
});

describe('an upgrade', () => {
  it('takes -f before the file for its name, as Compose does, and not for --force', { timeout: 120_000 }, async () => {
    const p = await app();
    await p.init(production);
    const upgrade = (value: number, ...words: string[]) => {
      const before = p.read('app-compose.json');
      p.write('compose.yaml', COMPOSE.replace('FIXED=1', `FIXED=${value}`));
      const command = [join(root, 'bin/dstack.mjs'), 'init', '--root-ca', rootCa, ...words];
      const { status } = spawnSync(process.execPath, command, { cwd: p.folder });
      return { status, isReplaced: p.read('app-compose.json') !== before };
    };
    expect(upgrade(2, '-f', 'compose.yaml')).toEqual({ status: 1, isReplaced: false });
    expect(upgrade(3, '-f', 'compose.yaml', '--force')).toEqual({ status: 0, isReplaced: true });
    expect(upgrade(4, 'compose.yaml', '-f')).toEqual({ status: 0, isReplaced: true });
  });

  it('needs --force, says what changes, and keeps only id and OS images for another KMS', async () => {
    const p = await app();
    await p.init(production);
    const first = p.expected();
    p.write('compose.yaml', COMPOSE.replace('TOKEN, FIXED=1', 'OTHER, FIXED=hunter2'));
    await expect(p.init({ rootCa })).rejects.toThrow(
      /--force\n.*services.web.environment\n.*- allowed_envs TOKEN\n.*\+ allowed_envs OTHER/,
    );
    expect(p.expected()).toEqual(first);
    const { text } = await p.init({ rootCa, force: true, keepPrevious: true });
    expect(text.join()).not.toContain('hunter2');
    expect(p.expected()).toEqual({ ...first, composeHashes: [first.composeHashes?.[0], expect.any(String)] });
    const other = newRoot();
    p.write('.sealed-env', '');
    expect((await p.init({ force: true, rootCa: other })).warnings.join()).toMatch(
      /keeps its OS images.*env seal` again/,
    );
    expect(p.expected()).toEqual({ ...first, composeHashes: [expect.any(String)], kmsRoots: [other] });
    const upgrade = async (osImage: string[]) =>
      (await p.init({ force: true, rootCa: other, keepPrevious: true, osImage })).warnings.join();
    const [running = '', next] = [first.osImages?.[0], 'ee'.repeat(32)];
    expect(await upgrade([running, next])).not.toContain('keeps no OS image');
    expect(await upgrade([next])).toContain(`machines that still run ${running} are refused`);
  });

  it('keeps what was added by hand, with sorted keys, also once there are settings', async () => {
    const p = await app();
    await p.init(production);
    const edits = {
      gateway_enabled: true,
      manifest_version: '3',
      name: 'mine',
      requirements: { z: 1, a: [{ y: 1, b: 2 }] },
    };
    p.write(
      'app-compose.json',
      JSON.stringify({ ...p.members(), ...edits, features: null, allowed_envs: ['MINE', ...NAMES] }, null, 2),
    );
    p.write('compose.yaml', COMPOSE.replace('TOKEN, ', ''));
    expect((await p.init({ ...production, appId: p.expected().appId })).kept.toSorted()).toEqual([
      'MINE',
      ...Object.keys(edits),
    ]);
    p.write('dstack-app.toml', 'public_logs = true\nallowed_envs = ["SET"]');
    await p.init(production);
    expect(p.members()).toMatchObject({
      ...edits,
      public_logs: true,
      allowed_envs: ['FALLBACK', 'HOST', 'MINE', 'PASSWORD', 'SET'],
    });
    expect(p.read('app-compose.json')).toContain('"requirements":{"a":[{"b":2,"y":1}],"z":1}');
    expect(p.members()).not.toHaveProperty('features');
    expect((await p.init(production)).written).toEqual([]);
    p.write('dstack-app.toml', 'gateway_enabled = false');
    expect((await p.init(production)).changes).toContain('app-compose.json ~ gateway_enabled true -> false');
  });

  it('does not overwrite a file whose edits it cannot read', async () => {
    const p = await app();
    p.write('app-compose.json', '{"gateway_enabled": true,}');
    await expect(p.init(production)).rejects.toThrow(/trailing comma.*or remove it/);
  });
});

describe('development and production', () => {
  it.each([
    ['in its shell', true],
    ['where that system is unknown', false],
  ])('keeps only the id of development files, %s', async (_name, isKnown) => {
    const p = await app();
    p.enterDevelopment(DEV_IMAGE);
    await p.init();
    const { appId } = p.expected();
    if (!isKnown) vi.stubEnv('DSTACK_DEV_DIR', '');
    await expect(p.init({ rootCa, force: true })).rejects.toThrow('would name no OS image');
    const { warnings } = await p.init({ ...production, keepPrevious: true, appId });
    expect(p.expected()).toEqual({
      appId,
      composeHashes: [sha256(p.read('app-compose.json'))],
      kmsRoots: [rootCa],
      osImages: [OS_IMAGE],
      platforms: ['tdx'],
      strict: true,
    });
    expect(warnings.slice(0, 2)).toEqual(
      ['keeps nothing', 'no longer demands GPUs'].map((text) => expect.stringContaining(text)),
    );
  });

  it('cleans an expect file that has both', async () => {
    const p = await app();
    await p.init(production);
    const [clean, devRoot] = [p.expected(), p.enterDevelopment(DEV_IMAGE)];
    const composeHashes = ['11'.repeat(32), ...(clean.composeHashes ?? [])];
    p.write(
      'expect.json',
      JSON.stringify({
        version: 1,
        ...clean,
        composeHashes,
        kmsRoots: [devRoot, rootCa],
        osImages: [DEV_IMAGE, OS_IMAGE],
      }),
    );
    await p.init({ rootCa, force: true, keepPrevious: true });
    expect(p.expected()).toEqual(clean);
  });

  it.each([OS_IMAGE, DEV_IMAGE])(
    'leaves production files with image %s alone in a development shell',
    async (image) => {
      const p = await app(`public_logs = true\n[production]\nroot_ca = "${rootCa}"\nos_images = ["${image}"]`);
      await p.init();
      p.write('app-compose.json', JSON.stringify({ ...p.members(), swap_size: 1 }));
      const [before, devRoot] = [p.read('app-compose.json'), p.enterDevelopment(DEV_IMAGE)];
      for (const keepPrevious of [false, true])
        await expect(p.init({ force: true, keepPrevious })).rejects.toThrow('--production');
      await p.init({ output: p.at('dev') });
      expect(p.read('app-compose.json')).toBe(before);
      expect(JSON.parse(p.read('dev/app-compose.json'))).toMatchObject({
        key_provider_id: devRoot,
        public_logs: true,
        swap_size: 1,
      });
      expect(readComposeFile(p.at('compose.yaml'), () => devRoot).text).toBe(p.read('dev/app-compose.json'));
      await p.init({ force: true, production: true, appId: p.expected().appId });
      expect(p.expected()).toMatchObject({ kmsRoots: [rootCa], osImages: [image] });
    },
  );

  it('replaces the files of a development system that was made anew', async () => {
    const p = await app();
    p.enterDevelopment(DEV_IMAGE);
    await p.init();
    const devRoot = p.enterDevelopment(DEV_IMAGE);
    await p.init({ force: true });
    expect(p.expected().kmsRoots).toEqual([devRoot]);
  });
});

it.each([
  ['app-compose.json', '[]', 'USAGE', 'is no JSON object'],
  ['app-compose.json', '{"quota":9007199254740993}', 'USAGE', 'quota in app-compose.json is too large a number'],
  ['dstack-app.lock', '{"members":[]}', 'USAGE', 'dstack-app.lock is damaged'],
  ['start.sh', '', 'CONFIG_INVALID', 'start.sh is empty'],
])('replaces nothing where %s has become %j', async (name, text, code, reason) => {
  const p = await app('pre_launch_script = "start.sh"');
  p.write('start.sh', 'true');
  await p.init(production);
  p.write(name, text);
  const before = p.read('app-compose.json');
  await expect(p.init(production)).rejects.toEqual(refusedWith(code, reason));
  expect(p.read('app-compose.json')).toBe(before);
});

it('needs a root to pin', async () => {
  await expect((await app()).init()).rejects.toEqual(refusedWith('USAGE', '--root-ca is missing'));
});

it('names the Compose files that it looks for in a folder without one, as this repository is', () => {
  expect(usualComposeFile).toThrow(refusedWith('USAGE', 'this folder has none of compose.yaml'));
});
