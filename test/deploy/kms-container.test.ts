import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, chownSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeEach, describe, expect, inject, test, type TestContext } from 'vitest';
import { requireProgram } from '../support/require-program.ts';
import { attestedClient, createWorkspace, machineOf, testApp } from '../support/development-kms.ts';
import { Replica } from '../support/kms/replica.ts';
import { sampleOf } from '../support/sample.ts';

// The container image of the KMS (`npm run container`), built and started without a container engine.

const MINUTES = 60_000;
const NOBODY = 65_532;
const root = fileURLToPath(new URL('../../', import.meta.url));
const folder = mkdtempSync(join(tmpdir(), 'container-'));
const files = join(folder, 'files');

const missing = ['buildah', 'dpkg-deb', 'unshare'].filter((name) => spawnSync(name, ['--version']).status !== 0);
const reason = process.getuid?.() === 0 ? missing.map((name) => `${name} is not installed`).join(', ') : 'needs root';

beforeEach(({ task, skip }: TestContext) => {
  task.meta.exercises = 'the container image of the KMS';
  if (reason === '') return;
  if (process.env['REQUIRE_DEVICES'] === '1') throw new Error(reason);
  skip(reason);
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const CONTAINER = join(root, 'scripts/container.mjs');
const BUILDS: [name: string, options: string[]][] = [
  ['kms', [CONTAINER]],
  ['lean', [CONTAINER, '--lean']],
  ['agent', [join(root, 'bin/dstack.mjs'), 'build-agent', '--output']],
];

type Built = Record<'digest' | 'bill', string>;

function build(name: string, options: readonly string[]): Built {
  const args = [...options, join(folder, `${name}.tar`)];
  const output = execFileSync(process.execPath, args, {
    env: { ...process.env, ...inject('proxyVariables') },
    encoding: 'utf8',
  });
  const digest = /^sha256:[0-9a-f]{64}$/m.exec(output)?.[0] ?? '';
  return { digest, bill: readFileSync(join(folder, `${name}.cdx.json`), 'utf8') };
}

interface Blob {
  readonly digest: string;
}

/** Unpacks the layers of an image, as an engine does. */
function unpack(archive: string): void {
  const layout = join(folder, 'layout');
  execFileSync('mkdir', [layout, files]);
  execFileSync('tar', ['-xf', archive, '-C', layout]);
  const blob = ({ digest }: Blob): string => join(layout, 'blobs', digest.replace(':', '/'));
  const json = <T>(path: string): T => JSON.parse(readFileSync(path, 'utf8')) as T;
  const [manifest] = json<{ readonly manifests: readonly [Blob] }>(join(layout, 'index.json')).manifests;
  for (const layer of json<{ readonly layers: readonly Blob[] }>(blob(manifest)).layers)
    execFileSync('tar', ['-xf', blob(layer), '-C', files]);
}

describe('the container image of the KMS', () => {
  const built: Record<string, Built> = {};

  test("is built with and without --lean, and so is the agent's", { timeout: 5 * MINUTES }, () => {
    for (const [name, options] of BUILDS) built[name] = build(name, options);
    unpack(join(folder, 'kms.tar'));
    for (const { digest } of Object.values(built)) expect(digest).not.toBe('');
  });

  test.each(sampleOf('second build', BUILDS, 1))(
    'has the same digest and bill of materials when %s is built again',
    { timeout: 5 * MINUTES },
    (name, options) => expect(build(`${name}-again`, options)).toEqual(built[name]),
  );

  test('has a bill of materials in which a scanner finds Node, the system and its libraries', (context) => {
    requireProgram(context, 'syft');
    const env = { PATH: process.env['PATH'], HOME: folder, SYFT_CHECK_FOR_APP_UPDATE: 'false' };
    const args = ['convert', '--quiet', join(folder, 'lean.cdx.json'), '--output', 'json'];
    const { artifacts, distro } = JSON.parse(execFileSync('syft', args, { env, encoding: 'utf8' }));
    const found = (name: string) => artifacts.find((one: { name: string }) => one.name === name);
    expect(distro).toMatchObject({ id: 'debian', versionID: expect.stringMatching(/^\d+$/) });
    expect(found('node').cpes[0].cpe).toMatch(/^cpe:2\.3:a:nodejs:node\.js:\d/);
    expect([found('libc6').type, found('zod').type]).toEqual(['deb', 'npm']);
  });

  test('has no other program than the KMS and the Node it runs on', () => {
    const programs = execFileSync('find', [files, '-type', 'f', '-perm', '/111', '-not', '-name', '*.so*'], {
      encoding: 'utf8',
    });
    expect(
      programs
        .trim()
        .split('\n')
        .map((path) => basename(path))
        .toSorted(),
    ).toEqual(['dstack', 'node']);
    expect(readdirSync(join(files, 'usr/bin'))).toEqual(['dstack']);
  });

  test('gives keys as an ordinary user, with nothing to write to but its volume', { timeout: MINUTES }, async () => {
    const workspace = createWorkspace();
    const { directory } = workspace;
    for (const name of ['', ...readdirSync(directory)]) chownSync(join(directory, name), NOBODY, NOBODY);
    chmodSync(directory, 0o700);
    const kms = await new Replica({
      workspace,
      core: {
        auth_api: { type: 'dev' },
        onboard: { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' },
      },
    }).spawn({
      program: ['unshare', '--mount', 'bash', join(root, 'test/support/run-in-container.sh'), files, directory],
    });
    try {
      expect(kms.text).toBe('');
      const client = await attestedClient(kms.port ?? 0, machineOf(testApp('in a container')));
      const answer = await client.call('GetAppKey', { api_version: 1 });
      client.close();
      expect(answer.json()).toMatchObject({ k256_key: expect.stringMatching(/^[0-9a-f]{64}$/) as string });
    } finally {
      await kms.kill('SIGKILL');
    }
  });
});
