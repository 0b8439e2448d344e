// The checks before packing. test/bin/package.test.ts and test/docs/quick-start.test.ts pack among stray files.
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { scratch } from '../support/native/addon.ts';
import { root } from '../support/packed-package.ts';
import { requireProgram } from '../support/require-program.ts';
import { addStrayFiles } from '../support/stray-files.ts';

const check = (script: string, cwd: string) =>
  spawnSync(process.execPath, [join(root, 'scripts', script)], { cwd, encoding: 'utf8' });

it('packing stops for each untracked file that npm would take, and without git', async (context) => {
  requireProgram(context, 'git');
  const cwd = await scratch();
  for (const path of ['package.json', 'examples/hello']) cpSync(join(root, path), join(cwd, path), { recursive: true });
  expect(check('check-untracked.ts', cwd)).toMatchObject({ status: 1, stderr: expect.stringContaining('git clone') });

  execFileSync('git', ['init', '--quiet'], { cwd });
  execFileSync('git', ['add', '.'], { cwd });
  addStrayFiles(cwd, ['examples/hello'], ['.env', 'expect.json', 'node_modules/tried/index.js']);
  addStrayFiles(cwd, ['.'], ['app.key', 'dist/built.js']);
  expect(check('check-untracked.ts', cwd)).toMatchObject({ status: 0, stderr: '' });

  const own = ['README.md.bak', 'deploy/kms/app.key', 'examples/hello/production.env'];
  addStrayFiles(cwd, ['.'], own);
  // A user's own rules for git do not hide a file from npm.
  writeFileSync(join(cwd, '.gitignore'), '*.key\n');
  const { status, stderr } = check('check-untracked.ts', cwd);
  expect([status, stderr.match(/(?<=^ {2}).+/gm)]).toEqual([1, own]);
}, 60_000);

it('packing the TypeScript SDK stops for a file that npm would take by its name alone', async () => {
  const cwd = await scratch();
  for (const name of ['README.md', 'README.md~', 'LICENSE']) writeFileSync(join(cwd, name), '');
  expect(check('check-unlisted.mjs', cwd)).toMatchObject({ status: 0 });
  writeFileSync(join(cwd, 'README.md.bak'), '');
  expect(check('check-unlisted.mjs', cwd)).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('npm would pack README.md.bak'),
  });
});
