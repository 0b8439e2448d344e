import { execFile } from 'node:child_process';
import { existsSync, globSync, readdirSync, readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, extname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { evidenceIndex } from '../support/attestation/evidence-index.ts';
import { installPacked, root } from '../support/packed-package.ts';
import { STRAY_TEXT } from '../support/stray-files.ts';
import { startDev } from '../support/bin/dev.ts';
import { ONE_CHECK } from '../support/verifier/one-check.ts';

// The npm package contains what its commands and exports reach: all of it, and nothing else.

let folder = '';
let installed = '';
/** Text by path, of every file that can name others. */
let texts: ReadonlyMap<string, string> = new Map();

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'package-'));
  installed = await installPacked(folder);
  const files = readdirSync(installed, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && ['.js', '.mjs', '.ts', '.json'].includes(extname(entry.name)))
    .map((entry) => join(entry.parentPath, entry.name));
  texts = new Map(files.map((path) => [path, readFileSync(path, 'utf8')]));
}, 180_000);

afterAll(() => rm(folder, { recursive: true, force: true }));

const compiled = (): readonly (readonly [string, string])[] =>
  [...texts].filter(([path]) => path.startsWith(join(installed, 'dist')));

test('no stray file of the checkout is there', () => {
  const isStray = (path: string): boolean => readFileSync(path, 'latin1') === STRAY_TEXT;
  const files = readdirSync(installed, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  expect(files.map(({ parentPath, name }) => join(parentPath, name)).filter(isStray)).toEqual([]);
});

test('no compiled file is there that no other one names', () => {
  // Without the lookbehind, the search would begin anew at each character of a long hex text.
  const names = [...texts.values()].flatMap((text) =>
    [...text.matchAll(/(?<![\w.-])([\w.-]+\.[jt]s)['"]/g)].map(([, name]) => name),
  );
  const named = new Set(names);
  // A declaration is named by the module it describes. All generated files are exported.
  const isNamed = (name: string): boolean => ['.js', '.ts'].some((end) => named.has(name.replace(/\.d\.ts$/, end)));
  const unnamed = compiled().filter(
    ([path]) => !isNamed(basename(path)) && !/\/dist\/gen\/|\/(sbom\.cdx|recipe)\.json$/.test(path),
  );
  expect(unnamed.map(([path]) => path)).toEqual([]);
  expect(compiled().filter(([path]) => /\/(bench|fuzz|test)\//.test(path))).toEqual([]);
  expect(existsSync(join(installed, 'dist/src/bin'))).toBe(false);
});

test('every module that a compiled file imports is there', () => {
  const missing = compiled().flatMap(([path, text]) =>
    [...text.matchAll(/(?:from |import\()['"](\.\.?\/[^'"]+)['"]/g)]
      .map(([, module = '']) => join(dirname(path), path.endsWith('.d.ts') ? module.replace(/\.ts$/, '.d.ts') : module))
      .filter((target) => !existsSync(target)),
  );
  expect(missing).toEqual([]);
});

test('no chunk imports the program, which would wait for that chunk for ever', () => {
  expect(texts.get(join(installed, 'dist/commands/dstack.js'))).toMatch(/^await /m);
  const importers = compiled().filter(([, text]) => /(from|import) "\.\/dstack\.js"/.test(text));
  expect(importers.map(([path]) => path)).toEqual([]);
});

test('its exports import only Node and its dependencies', () => {
  const { dependencies } = JSON.parse(texts.get(join(installed, 'package.json')) ?? '') as { dependencies: object };
  const imported = compiled()
    .filter(([path]) => !path.includes('/dist/commands/'))
    .flatMap(([, text]) => [...text.matchAll(/(?:from |import[ (])['"]((?:@[\w-]+\/)?\w[\w:-]*)[\w./-]*['"]/g)])
    .map(([, name = '']) => name);
  expect(imported).toContain('hpke');
  expect(imported.filter((name) => !name.startsWith('node:') && !(name in dependencies))).toEqual([]);
});

test('its command verifies evidence', async () => {
  const vector = (name: string): string => join(root, 'test/vectors/evidence', name);
  const evidence = [vector('tdx.bin'), '--collateral', vector('collateral.json'), '--root', vector('roots/tdx.pem')];
  const command = [
    join(installed, 'bin/dstack.mjs'),
    'verify',
    ...evidence,
    ...ONE_CHECK,
    '--at',
    String(evidenceIndex.made_at),
  ];
  const { stdout } = await promisify(execFile)(process.execPath, command);
  expect(stdout).toMatch(/^SIMULATED/);
});

test('it has the verifier page as one file, with the licences of what is in it', () => {
  const file = (name: string): string => readFileSync(join(installed, 'dist/verifier-page', name), 'utf8');
  expect(readdirSync(join(installed, 'dist/verifier-page'))).toEqual(['index.html', 'third-party-licenses.txt']);
  expect(file('index.html')).toMatch(/script-src 'sha256-[^]*<script type="module">/);
  expect(file('third-party-licenses.txt')).toMatch(/^@noble\/curves$[^]*Copyright/m);
});

test('its bill of materials lists the bundled packages and the dependencies', () => {
  const read = (name: string): string => readFileSync(join(installed, name), 'utf8');
  const bundled = ['commands', 'verifier-page'].flatMap((name) =>
    [...read(`dist/${name}/third-party-licenses.txt`).matchAll(/(?<=^|\n\n)([@a-z][\w./-]*)\n\n/g)]
      .map(([, found = '']) => found)
      .filter((found) => existsSync(join(root, 'node_modules', found))),
  );
  const { dependencies } = JSON.parse(read('package.json')) as { readonly dependencies: object };
  const { components } = JSON.parse(read('dist/commands/sbom.cdx.json')) as { readonly components: { name: string }[] };
  const listed = components.map(({ name }) => name);
  expect(bundled).toEqual(expect.arrayContaining(['zod', 'ox', 'ieee754']));
  // secp256k1 depends on elliptic.
  expect([...bundled, ...Object.keys(dependencies), 'elliptic'].filter((name) => !listed.includes(name))).toEqual([]);
  expect(listed.filter((name) => /^(vitest|typescript|node|node-linux-.*)$/.test(name))).toEqual([]);
});

test("it has all that the assembly of the agent's image reads", () => {
  const bundle = 'dist/agent-container';
  const recipe = JSON.parse(readFileSync(join(installed, bundle, 'recipe.json'), 'utf8'));
  const scripts = globSync('scripts/assembly/*', { cwd: root });
  // The paths that the scripts name below the package's folder.
  const named = scripts.flatMap((script) =>
    [...readFileSync(join(root, script), 'utf8').matchAll(/join\(root, '([^']+)'\)/g)].map(([, path]) => path),
  );
  expect(named).toContain('scripts/precompiled/compile.cjs');
  const read = [
    ...named,
    ...recipe.files.map(([from]: string[]) => from),
    'native/launcher',
    'native/src',
    'deploy/agent',
  ];
  const files = read.flatMap((path) => globSync([path, `${path}/**`], { cwd: root }));
  expect(files).toEqual(expect.arrayContaining([`${bundle}/${recipe.program}.cjs`, 'web/agent/page.js']));
  expect(files.filter((path) => !existsSync(join(installed, path)))).toEqual([]);
});

test('its `build-agent` loads the assembly, and names all missing tools before any work', async () => {
  const cwd = await mkdtemp(join(folder, 'empty-'));
  const build = (...args: string[]) =>
    promisify(execFile)(process.execPath, [join(installed, 'bin/dstack.mjs'), 'build-agent', ...args], {
      cwd,
      env: { PATH: cwd },
    });
  const refusal = (text: string) => ({ code: 2, stdout: '', stderr: expect.stringContaining(text) });
  await expect(build()).rejects.toMatchObject(refusal('`apt-get install apt buildah dpkg patchelf binutils tar g++`'));
  for (const output of ['missing/agent.tar', '.'])
    await expect(build('--output', output)).rejects.toMatchObject(refusal('Name another file with --output'));
  expect(readdirSync(cwd)).toEqual([]);
});

test('it has the files of the simulator, and no test data', () => {
  expect(readdirSync(join(installed, 'fixtures/simulator'))).toEqual(readdirSync(join(root, 'fixtures/simulator')));
  expect(existsSync(join(installed, 'test/vectors'))).toBe(false);
});

test('every link of its manual leads to a file in it', () => {
  const pages = globSync('**/*.md', { cwd: installed });
  const links = pages.flatMap((page) =>
    [...readFileSync(join(installed, page), 'utf8').matchAll(/\]\((?![a-z]+:)([^)\s#]+)[^)\s]*\)/g)].map(
      ([, target = '']) => ({ page, target: join(dirname(page), decodeURI(target)) }),
    ),
  );
  expect(links).toContainEqual({ page: 'docs/guides/installing.md', target: 'sdk/rust/README.md' });
  expect(links.filter(({ target }) => !existsSync(join(installed, target)))).toEqual([]);
});

test('its version names the commit it was built from', async () => {
  const { stdout } = await promisify(execFile)(process.execPath, [join(installed, 'bin/dstack.mjs'), '--version']);
  expect(stdout).toMatch(/ \(git:[0-9a-f]{20}\)\n$/);
});

test('its development system runs, without a C++ compiler', { timeout: 120_000 }, async () => {
  const { lines } = await startDev(folder, join(installed, 'bin/dstack.mjs'));
  expect(lines.at(-1)).toBe('ready');
  expect(existsSync(join(installed, 'build'))).toBe(false);
});
