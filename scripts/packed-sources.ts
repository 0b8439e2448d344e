// `npm run lint -- packed`: each package names its source files one by one, and they must be those that git tracks.
// A folder in such a list would also pack whatever somebody has tried in it. --write updates the lists.
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

interface FileList {
  readonly manifest: string;
  /** Matches the lines of the list. */
  readonly place: RegExp;
  readonly lines: readonly string[];
}

const root = dirname(import.meta.dirname);

/** The npm package has all tracked files at these paths. The pages for maintainers stay out. */
const SOURCES = [
  'CHANGELOG.md',
  'SECURITY.md',
  'bin',
  'deploy',
  'docs',
  ':(exclude)docs/design',
  'examples',
  'fixtures',
  'gen',
  'native/launcher',
  'native/src',
  'openapi',
  'proto/**/*.proto',
  'scripts/assembly',
  'scripts/build-native.mjs',
  'scripts/install-native.mjs',
  'scripts/native-compile.mjs',
  'scripts/precompiled',
  'scripts/sbom.mjs',
  'sdk/python',
  'sdk/rust',
  'sdk/typescript/LICENSE',
  'sdk/typescript/README.md',
  'sdk/typescript/package.json',
  'test/interop/spiffe/libraries/go/main.go',
  'test/interop/spiffe/libraries/java/src/main/java/Main.java',
  'test/interop/spiffe/libraries/python/main.py',
  'test/interop/spiffe/service.py',
  'web/agent',
  'web/icon.svg',
  'web/kms',
  'web/onboard',
  'web/parts.js',
  'web/style.css',
];

const sdk = JSON.parse(readFileSync(join(root, 'sdk/typescript/package.json'), 'utf8')) as { files: string[] };

/** It also has these, which packing builds. package-files.mjs chooses among the files of dist. */
const BUILT = [
  '/dist',
  '/dist/**',
  '/prebuilds/linux-arm64/dstack_native.node',
  '/prebuilds/linux-x64/dstack_native.node',
  ...sdk.files.map((pattern) => `/sdk/typescript${pattern}`),
];

function tracked(folder: string, paths: readonly string[]): string[] {
  const names = execFileSync('git', ['ls-files', '-z', '--', ...paths], { cwd: join(root, folder), encoding: 'utf8' });
  // During a merge, git names a file once for each side.
  return [...new Set(names.split('\0').slice(0, -1))];
}

/** Without the slash, a name would stand for the files of that name in every folder. */
const fromTop = (path: string): string => `/${path}`;

const quoted = (entry: string): string => `${JSON.stringify(entry)},`;

const LISTS: readonly FileList[] = [
  {
    manifest: '.npmignore',
    place: /(?<=^\*\n)[^]*/m,
    lines: [...BUILT, ...tracked('.', SOURCES).map(fromTop)].map((entry) => `!${entry}`),
  },
  {
    manifest: 'sdk/python/build_backend.py',
    place: /(?<=^FILES = \[\n)[^\]]*/m,
    lines: tracked('sdk/python', ['.']).map((path) => `    ${quoted(path)}`),
  },
  {
    manifest: 'sdk/rust/Cargo.toml',
    place: /(?<=^include = \[\n)[^\]]*/m,
    lines: tracked('sdk/rust', ['LICENSE', 'README.md', 'src']).map((path) => `  ${quoted(fromTop(path))}`),
  },
];

if ('files' in JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))) {
  console.error('package.json has "files", so npm would not read .npmignore: remove that field');
  process.exitCode = 1;
}

for (const { manifest, place, lines } of LISTS) {
  const text = readFileSync(join(root, manifest), 'utf8');
  const [list] = place.exec(text) ?? [];
  if (list === undefined) throw new Error(`${manifest} has no list of files that matches ${place}`);
  const wanted = `${lines.join('\n')}\n`;
  if (list === wanted) continue;
  if (process.argv.includes('--write')) {
    writeFileSync(
      join(root, manifest),
      text.replace(place, () => wanted),
    );
  } else {
    console.error(`${manifest} lists other files than git tracks: run \`npx node scripts/packed-sources.ts --write\``);
    process.exitCode = 1;
  }
}
