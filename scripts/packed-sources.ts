// `npm run lint -- packed`: each package names its source files one by one, and they must be those that git tracks.
// A folder in such a list would also pack whatever somebody has tried in it. --write updates the lists.
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

interface FileList {
  readonly manifest: string;
  /** Its groups are the line that opens the list, and the indentation of the entries. */
  readonly place: RegExp;
  readonly entries: readonly string[];
  readonly hasLastComma: boolean;
}

const root = dirname(import.meta.dirname);

/** The npm package has all tracked files at these paths. */
const SOURCES = [
  'ARCHITECTURE.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'SECURITY.md',
  'bin',
  'deploy',
  'docs',
  'examples',
  'fixtures',
  'gen',
  'native/src',
  'openapi',
  'proto/dstack',
  'proto/grpc',
  'scripts/build-native.mjs',
  'scripts/install-native.mjs',
  'scripts/install-node.mjs',
  'scripts/native-compile.mjs',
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

const LISTS: readonly FileList[] = [
  {
    manifest: 'package.json',
    place: /^( {2}"files": \[\n)( +)[^\]]*?(?=\n *\])/m,
    entries: [...BUILT, ...tracked('.', SOURCES).map(fromTop)],
    hasLastComma: false,
  },
  {
    manifest: 'sdk/python/build_backend.py',
    place: /^(FILES = \[\n)( +)[^\]]*?(?=\n\])/m,
    entries: tracked('sdk/python', ['.']),
    hasLastComma: true,
  },
  {
    manifest: 'sdk/rust/Cargo.toml',
    place: /^(include = \[\n)( +)[^\]]*?(?=\n\])/m,
    entries: tracked('sdk/rust', ['LICENSE', 'README.md', 'src']).map(fromTop),
    hasLastComma: true,
  },
];

for (const { manifest, place, entries, hasLastComma } of LISTS) {
  const text = readFileSync(join(root, manifest), 'utf8');
  const [list, opening, indentation] = place.exec(text) ?? [];
  if (list === undefined) throw new Error(`${manifest} has no list of files that matches ${place}`);
  const lines = entries.map((entry) => `${indentation}${JSON.stringify(entry)}`);
  const wanted = `${opening}${lines.join(',\n')}${hasLastComma ? ',' : ''}`;
  if (list === wanted) continue;
  if (process.argv.includes('--write')) {
    writeFileSync(
      join(root, manifest),
      text.replace(list, () => wanted),
    );
  } else {
    console.error(`${manifest} lists other files than git tracks: run \`npx node scripts/packed-sources.ts --write\``);
    process.exitCode = 1;
  }
}
