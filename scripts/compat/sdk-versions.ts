// Package managers go by an SDK's version: `pip install --upgrade` keeps the old code if the number is the same.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';

interface Sdk {
  readonly manifest: string;
  /** Everything that its package is made from. */
  readonly sources: readonly string[];
  /** True if locked npm packages compile it, or are bundled into it. */
  readonly isBuilt: boolean;
}

const SDKS: readonly Sdk[] = [
  { manifest: 'sdk/python/pyproject.toml', sources: ['sdk/python'], isBuilt: false },
  { manifest: 'sdk/rust/Cargo.toml', sources: ['sdk/rust'], isBuilt: false },
  {
    manifest: 'sdk/typescript/package.json',
    sources: [
      'sdk/typescript',
      // `@dstack/sdk/verify` is a bundle of the library's files and of what they import.
      'src/verifier/library.ts',
      'src/verifier/get-evidence.ts',
      'src/verifier/verified-fetch.ts',
      'src/verifier/verified-keys.ts',
      'src/attestation',
      'src/http/client',
      'src/native',
      'src/lib',
      'scripts/bundle-verifier.mjs',
      'scripts/reached-files.mjs',
      'scripts/third-party-licenses.mjs',
      'tsconfig.json',
      'tsconfig.build.json',
    ],
    isBuilt: true,
  },
];
const LOCK = 'package-lock.json';

/** Names each SDK of the checkout at `root` that needs a higher version than it has, given the release `commit`. */
export function sdkVersionProblems(root: string, commit: string): string[] {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd: root, encoding: 'utf8', maxBuffer: 2 ** 26 });
  const inBoth = <T>(path: string, read: (text: string) => T): [released: T, present: T] => [
    read(git('show', `${commit}:${path}`)),
    read(readFileSync(join(root, path), 'utf8')),
  ];
  return SDKS.flatMap(({ manifest, sources, isBuilt }) => {
    const [released, present] = inBoth(manifest, versionIn);
    if (present.localeCompare(released, 'en', { numeric: true }) > 0) return [];
    const changed = git('diff', '--name-only', '--no-renames', commit, '--', ...sources).split('\n');
    if (isBuilt && !isDeepStrictEqual(...inBoth(LOCK, lockedPackages))) changed.push(LOCK);
    const first = changed.find((path) => path !== '');
    return first === undefined
      ? []
      : `${first} has changed since the last release: raise the version in ${manifest} above ${released}, and name it in CHANGELOG.md`;
  });
}

function versionIn(manifest: string): string {
  const [, version] = /^\s*"?version"?\s*[:=]\s*"(\d+\.\d+\.\d+)"/m.exec(manifest) ?? [];
  if (version === undefined) throw new Error('the manifest of an SDK has no version of three numbers');
  return version;
}

/** The entry without a name is dstack-node itself, whose version is in no SDK. */
function lockedPackages(lock: string): object {
  return { ...(JSON.parse(lock) as { packages: object }).packages, '': null };
}
