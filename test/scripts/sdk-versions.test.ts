import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { sdkVersionProblems } from '../../scripts/compat/sdk-versions.ts';

const PYTHON = 'sdk/python/pyproject.toml';
const RUST = 'sdk/rust/Cargo.toml';
const TYPESCRIPT = 'sdk/typescript/package.json';

/** The real manifest, with another version. */
const manifest = (path: string, version: string): string =>
  readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8').replace(/(?<=version"?(:| =) ")[\d.]+/, version);
const lock = (own: string, bundled: string): string =>
  JSON.stringify({ version: own, packages: { '': { version: own }, 'node_modules/zod': { version: bundled } } });

type Files = Readonly<Record<string, string | null>>;

const RELEASED: Files = {
  ...Object.fromEntries([PYTHON, RUST, TYPESCRIPT].map((path) => [path, manifest(path, '0.1.9')])),
  'package-lock.json': lock('0.6.0', '4.0.0'),
  'sdk/rust/src/lib.rs': 'old',
  'src/lib/hex.ts': 'old',
};

function problemsAfter(changes: Files): string[] {
  const root = mkdtempSync(join(tmpdir(), 'sdk-versions-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const git = (...args: string[]): string => execFileSync('git', args, { cwd: root, encoding: 'utf8', stdio: 'pipe' });
  const add = (files: Files): void => {
    for (const [path, content] of Object.entries(files)) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      if (content === null) rmSync(join(root, path));
      else writeFileSync(join(root, path), content);
    }
    git('add', '--all');
  };
  git('init');
  add(RELEASED);
  const release = git('write-tree').trim();
  add(changes);
  return sdkVersionProblems(root, release);
}

it.each<[string, Files, string]>([
  ['a new file', { 'sdk/python/dstack/_new.py': 'new' }, PYTHON],
  ['a changed file', { 'sdk/rust/src/lib.rs': 'new' }, RUST],
  ['a lower version', { [RUST]: manifest(RUST, '0.1.8') }, RUST],
  ['a changed verifier', { 'src/attestation/index.ts': 'new' }, TYPESCRIPT],
  ['a removed file of the bundle', { 'src/lib/hex.ts': null }, TYPESCRIPT],
  ['an upgraded package', { 'package-lock.json': lock('0.6.0', '4.0.1') }, TYPESCRIPT],
])('demands a higher version of one SDK after %s', (_, changes, path) => {
  const [changed] = Object.keys(changes);
  expect(problemsAfter(changes)).toEqual([expect.stringMatching(`^${changed} has changed .* ${path} above 0.1.9`)]);
});

it.each<[string, Files]>([
  ['a change outside the SDKs', { 'src/kms/admission/admit.ts': 'new', 'package-lock.json': lock('0.7.0', '4.0.0') }],
  ['a change with a higher version', { 'sdk/rust/src/lib.rs': 'new', [RUST]: manifest(RUST, '0.1.10') }],
])('accepts %s', (_, changes) => {
  expect(problemsAfter(changes)).toEqual([]);
});
