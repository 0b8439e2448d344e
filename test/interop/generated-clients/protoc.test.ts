import { execFileSync } from 'node:child_process';
import { globSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { root } from '../../support/packed-package.ts';

const guide = readFileSync(join(root, 'docs/api.md'), 'utf8');
const [, option = '', files = ''] = /^\$ protoc -I proto --csharp_out=\S+ (\S+) (\S+)$/m.exec(guide) ?? [];
const help = execFileSync('protoc', ['--help'], { encoding: 'utf8' });
const generators = [...help.matchAll(/^ +--(\w+)_out=OUT_DIR/gm)].map(([, name = '']) => name);

it('the list of the guide has every proto of dstack, and protoc names its generators', () => {
  expect(globSync(files, { cwd: root }).toSorted()).toEqual(
    globSync('proto/dstack/**/*.proto', { cwd: root }).toSorted(),
  );
  expect(generators).toEqual(expect.arrayContaining(['cpp', 'csharp', 'java', 'python']));
});

it.each(generators)('protoc --%s_out takes the list of the guide', (name) => {
  const folder = mkdtempSync(join(tmpdir(), 'protoc-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const protos = globSync(files, { cwd: root });
  const options = [`--${name}_out=${folder}`, ...(name === 'csharp' ? [option] : [])];
  execFileSync('protoc', ['-I', 'proto', ...options, ...protos], { cwd: root, stdio: 'pipe' });
  expect(globSync('**/*.*', { cwd: folder }).length).toBeGreaterThanOrEqual(protos.length);
});
