// The set-up scripts and the real compiler, in a checkout that has a few sources and nothing to bundle.
import { spawnSync } from 'node:child_process';
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';

const ROOT = join(import.meta.dirname, '../..');
const COPIED = [
  'scripts/setup',
  'scripts/native-compile.mjs',
  'scripts/write-revision.mjs',
  'package.json',
  'package-lock.json',
  'tsconfig.build.json',
  'sdk/typescript/package.json',
  'sdk/typescript/tsconfig.json',
];
const EMPTY_SCRIPTS = [
  'scripts/build-page.mjs',
  'scripts/bundle-agent.mjs',
  'scripts/bundle-commands.mjs',
  'scripts/inline-jsonc-parser.mjs',
  'scripts/package-files.mjs',
  'sdk/typescript/build.mjs',
];
const COMPILER_OPTIONS = { rootDir: '.', outDir: 'dist', declaration: true, lib: ['es5'], skipLibCheck: true };
const SUCCESS = { status: 0, stderr: 'compiling …\n' };

let checkout: string;
const at = (path: string): string => join(checkout, path);
const read = (path: string): string => readFileSync(at(path), 'utf8');
const written = (path: string): number => statSync(at(path)).mtimeMs;

function write(path: string, text: string): void {
  mkdirSync(dirname(at(path)), { recursive: true });
  writeFileSync(at(path), text);
}

function compile(name: 'compileAll' | 'buildPageAndClient' = 'compileAll') {
  const program = `import { ${name} } from './scripts/setup/compile.mjs'; await ${name}();`;
  const { status, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', program], {
    cwd: checkout,
    encoding: 'utf8',
  });
  return { status, stderr };
}

beforeEach(() => {
  checkout = mkdtempSync(join(tmpdir(), 'compile-'));
  for (const path of COPIED) cpSync(join(ROOT, path), at(path), { recursive: true });
  for (const path of EMPTY_SCRIPTS) write(path, '');
  for (const path of ['gen', 'web', 'bench', 'fuzz', 'sdk/typescript/src']) mkdirSync(at(path));
  symlinkSync(join(ROOT, 'node_modules'), at('node_modules'));
  write('tsconfig.json', JSON.stringify({ compilerOptions: COMPILER_OPTIONS }));
  write('src/value.ts', 'export const value = 1;');
  write('src/user.ts', `import { value } from './value.js'; export const used: number = value;`);
  write('src/apart/other.ts', 'export const other = 1;');
  expect(compile()).toEqual(SUCCESS);
});
afterEach(() => rmSync(checkout, { recursive: true }));

it('reports a type error in an importer until it is repaired, and then compiles only what changed', () => {
  const before = written('dist/src/apart/other.js');
  const failure = { status: 1, stderr: expect.stringMatching(/user\.ts.*TS2322/) };
  write('src/value.ts', `export const value = 'text';`);
  write('src/added.ts', 'export const added = 1;');
  expect(compile()).toEqual(failure);
  expect(compile()).toEqual(failure);
  write('src/value.ts', 'export const value = 2;');
  expect(compile()).toEqual(SUCCESS);
  expect(read('dist/src/value.js')).toContain('value = 2');
  expect(read('dist/src/added.js')).toContain('added = 1');
  expect(written('dist/src/apart/other.js')).toBe(before);
});

it('leaves nothing of a renamed source, and no build information, in dist', () => {
  renameSync(at('src/apart/other.ts'), at('src/moved.ts'));
  expect(compile()).toEqual(SUCCESS);
  const compiled = ['moved', 'user', 'value'].flatMap((name) => [`src/${name}.d.ts`, `src/${name}.js`]);
  expect(readdirSync(at('dist'), { recursive: true }).sort()).toEqual([
    'compiled',
    'page-and-client',
    'src',
    ...compiled,
  ]);
});

it.each([
  ['dist was deleted', () => rmSync(at('dist'), { recursive: true })],
  ['a compiled file was deleted', () => rmSync(at('dist/src/apart/other.js'))],
  ['a compiled file was cut short', () => write('dist/src/apart/other.js', 'export')],
  ['the build information was cut short', () => write('build/incremental/dist.tsbuildinfo', '{"version":')],
])('gives a whole result after %s', (_, damage) => {
  damage();
  write('src/value.ts', 'export const value = 2;');
  expect(compile()).toEqual(SUCCESS);
  expect(read('dist/src/value.js')).toContain('value = 2');
  expect(read('dist/src/apart/other.js')).toContain('other = 1');
});

it('compiles no source for `npm start`, and leaves no bundle of older sources in use', () => {
  write('dist/agent-container/recipe.json', '{}');
  write('src/value.ts', 'export const value = 2;');
  expect(compile('buildPageAndClient')).toEqual({ status: 0, stderr: 'building the verifier page and the SDK …\n' });
  expect(read('dist/src/value.js')).toContain('value = 1');
  expect(readdirSync(at('dist')).sort()).toEqual(['page-and-client', 'src']);
  expect(compile()).toEqual(SUCCESS);
  expect(read('dist/src/value.js')).toContain('value = 2');
});
