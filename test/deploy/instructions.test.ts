import { execFileSync } from 'node:child_process';
import { copyFileSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parseAllDocuments } from 'yaml';
import { scratch } from '../support/native/addon.ts';

// What Docker, Kubernetes and the dynamic linker demand of our files and commands, beyond their schemas.

const root = join(import.meta.dirname, '../..');
const textOf = (path: string): string => readFileSync(join(root, path), 'utf8');
const pages = globSync(['docs/**/*.md', 'deploy/**/{Containerfile,*.yaml}'], { cwd: root }).map(textOf).join('\n');

test.each([
  // Docker looks for a Dockerfile only.
  [/docker build -.*/g, / --file \S*Containerfile /],
  [/kubectl apply -.*/g, / (-f|--filename)\b/],
])('every %s names its file as the program expects', (command, option) => {
  const found = pages.match(command) ?? [];
  expect(found.length).toBeGreaterThan(0);
  for (const line of found) expect(line).toMatch(option);
});

test('a rolling update does not wait for a tainted node, and spreads the new pods without counting the old', () => {
  const deployment = parseAllDocuments(textOf('deploy/kms/kubernetes/kms.yaml')).find(
    (one) => one.get('kind') === 'Deployment',
  );
  expect(deployment?.toJS().spec.template.spec.topologySpreadConstraints).toMatchObject([
    { maxSkew: 1, nodeTaintsPolicy: 'Honor', matchLabelKeys: ['pod-template-hash'] },
  ]);
});

test('the build states the newest library versions that any of its binaries uses', async () => {
  const folder = await scratch();
  const [addon = ''] = globSync(join(root, `build/native/*${process.arch}/dstack_native.node`));
  copyFileSync(addon, join(folder, 'addon.node'));
  copyFileSync('/bin/true', join(folder, 'program'));
  const run = (program: string, ...args: string[]): string =>
    execFileSync(program, args, { cwd: folder, encoding: 'utf8' }).trim();
  const newest = (library: string): string =>
    run('sh', '-c', `nm -D * | grep -o '${library}_[0-9][0-9.]*' | cut -d_ -f2 | sort -V | tail -1`);
  const stated = run(
    process.execPath,
    '-p',
    'require(process.argv[1]).requiredLibraries(".")',
    join(root, 'scripts/required-libraries.ts'),
  );
  expect(stated).toBe(`needs glibc ${newest('GLIBC')} or newer, and libstdc++ with GLIBCXX_${newest('GLIBCXX')}`);
});
