// How the assembly of an image gets a package that is not installed: with the real npm, from a registry on loopback.
import { execFile, execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { scratch } from '../support/native/addon.ts';
import { root } from '../support/packed-package.ts';

const PROGRAM = `const folder = require(process.argv[1]).pinnedPackage(JSON.parse(process.argv[2]));
  require(folder + '/package.json').description`;

const integrityOf = (bytes: Buffer) => `sha512-${createHash('sha512').update(bytes).digest('base64')}`;

it('takes a fetched package only with the pinned hash, whatever the registry says', { timeout: 60_000 }, async () => {
  const folder = await scratch();
  const manifest = { name: 'pinned', version: '1.0.0', description: 'fetched' };
  for (const name of ['package', 'tmp']) mkdirSync(join(folder, name));
  writeFileSync(join(folder, 'package/package.json'), JSON.stringify(manifest));
  const tarball = execFileSync('tar', ['-cz', 'package'], { cwd: folder });
  const registry = createServer(({ url, headers }, response) => {
    const dist = { tarball: `http://${headers.host}/pinned.tgz`, integrity: integrityOf(tarball) };
    response.end(url === '/pinned.tgz' ? tarball : JSON.stringify({ versions: { '1.0.0': { ...manifest, dist } } }));
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void registry.close());
  await once(registry, 'listening');
  const env = {
    PATH: process.env['PATH'],
    HOME: folder,
    TMPDIR: join(folder, 'tmp'),
    NODE_DISABLE_COMPILE_CACHE: '1',
    npm_config_registry: `http://127.0.0.1:${(registry.address() as AddressInfo).port}`,
    npm_config_update_notifier: 'false',
  };
  const script = join(root, 'scripts/assembly/pinned-package.mjs');
  const fetchAs = (integrity: string) =>
    promisify(execFile)(process.execPath, ['-p', PROGRAM, script, JSON.stringify({ ...manifest, integrity })], { env });

  expect((await fetchAs(integrityOf(tarball))).stdout).toBe('fetched\n');
  const other = integrityOf(Buffer.from('other'));
  await expect(fetchAs(other)).rejects.toMatchObject({ stderr: expect.stringContaining(`but ${other} is pinned`) });
  expect(readdirSync(env.TMPDIR)).toEqual([]);
});
