// The checks of what a package may hold. test/bin/package.test.ts and test/docs/quick-start.test.ts pack among stray files.
import { execFile, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { scratch } from '../support/native/addon.ts';
import { root } from '../support/packed-package.ts';

const run = promisify(execFile);

it('packing stops for a file that npm would take by its name alone', async () => {
  const cwd = await scratch();
  const check = () =>
    spawnSync(process.execPath, [join(root, 'scripts/check-unlisted.mjs')], { cwd, encoding: 'utf8' });
  for (const name of ['README.md', 'README.md~', 'LICENSE']) writeFileSync(join(cwd, name), '');
  expect(check()).toMatchObject({ status: 0 });
  writeFileSync(join(cwd, 'README.md.bak'), '');
  expect(check()).toMatchObject({ status: 1, stderr: expect.stringContaining('npm would pack README.md.bak') });
});

it('the check fails for a tracked file that no list has, and --write adds only such files', async () => {
  const cwd = await scratch();
  const manifests = ['.npmignore', 'sdk/python/build_backend.py', 'sdk/rust/Cargo.toml'];
  for (const path of [...manifests, 'package.json', 'scripts/packed-sources.ts', 'sdk/typescript/package.json'])
    cpSync(join(root, path), join(cwd, path));
  const added = ['docs/new.md', 'sdk/python/dstack/_new.py', 'sdk/rust/src/new.rs'];
  for (const path of added) mkdirSync(dirname(join(cwd, path)), { recursive: true });
  for (const path of added) writeFileSync(join(cwd, path), '');
  await run('git', ['init', '--quiet'], { cwd });
  await run('git', ['add', '.'], { cwd });
  writeFileSync(join(cwd, 'docs/tried.md'), '');
  const check = (...args: string[]) => run(process.execPath, ['scripts/packed-sources.ts', ...args], { cwd });

  await expect(check()).rejects.toMatchObject({ stderr: expect.stringMatching(/npmignore.*\n.*\.py.*\n.*Cargo/) });
  await check('--write');
  await check();
  const [npm = '', python, rust] = manifests.map((path) => readFileSync(join(cwd, path), 'utf8'));
  expect(npm.split('\n').filter((line) => /new|tried/.test(line))).toEqual(added.map((path) => `!/${path}`));
  expect(python).toContain('"dstack/_new.py",');
  expect(rust).toContain('"/src/new.rs",');

  writeFileSync(join(cwd, 'package.json'), '{"type":"module","files":["docs"]}');
  await expect(check()).rejects.toMatchObject({ stderr: expect.stringContaining('npm would not read .npmignore') });
});
