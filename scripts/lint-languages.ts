// `npm run lint -- languages`: ruff and mypy for Python, clippy for Rust, and `// @ts-check` in JavaScript sources. Go code
// needs generated clients, so `go vet` runs where they are built (`npm test -- interop`).
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname, join, matchesGlob } from 'node:path';

/** These scripts have no types. Take one out when you give it some, and add none. */
const UNTYPED = [
  'bin/{dstack,dstack-guest-agent,start}.mjs',
  'scripts/{bench,container,image,native-compile,openapi,package-files,reached-files,setup,start}.mjs',
  'scripts/{build-native,build-page,bundle-services,bundle-verifier,install-native,prebuild-native}.mjs',
  'scripts/{check-citations,check-links,check-test-layout,fuzz,fuzz-native}.mjs',
  'scripts/{test-interop,third-party-licenses,threads,write-revision}.mjs',
  'scripts/openapi/{document,examples,plain-urls,schemas}.mjs',
  'scripts/precompiled/{compile,start}.cjs',
  'sdk/typescript/build.mjs',
  'web/{agent/page,onboard/machine,onboard/page,parts,verifier/verifier}.js',
];
const PYTHON_TOOLS = ['ruff==0.17.9', 'mypy==2.5.0'];

process.chdir(dirname(import.meta.dirname));
const git = (...args: string[]): string[] => execFileSync('git', args, { encoding: 'utf8' }).split('\n');
const all = git('ls-files', '--cached', '--others', '--exclude-standard');
const isSource = (file: string): boolean => !/^(test|gen)\//.test(file);
const isPython = (file: string): boolean => file.endsWith('.py');

function fail(problem: string): void {
  console.error(`lint: ${problem}`);
  process.exitCode = 1;
}

function run(command: string, ...args: string[]): void {
  const { status, error } = spawnSync(command, args, { stdio: 'inherit' });
  if (status !== 0) fail(`${command} failed: ${error?.message ?? `status ${status}`}`);
}

const venv = 'build/lint';
run('python3', '-m', 'venv', venv);
run(join(venv, 'bin/pip'), 'install', '--quiet', '--disable-pip-version-check', ...PYTHON_TOOLS);
run(join(venv, 'bin/ruff'), 'check', '--no-cache', ...all.filter(isPython));
const typed = all.filter((file) => isPython(file) && isSource(file));
run(join(venv, 'bin/mypy'), '--strict', '--ignore-missing-imports', '--cache-dir', 'build/mypy', ...typed);

// The crates in test/interop need a packed SDK, or other people's crates that take minutes to check.
for (const manifest of all.filter((file) => file.endsWith('/Cargo.toml') && !file.startsWith('test/interop/'))) {
  const options = ['--quiet', '--all-targets', '--target-dir', 'build/clippy', '--manifest-path', manifest];
  run('cargo', 'clippy', ...options, '--', '--deny', 'warnings');
}

for (const script of all.filter((file) => /\.[cm]?js$/.test(file) && isSource(file)))
  if (
    !UNTYPED.some((pattern) => matchesGlob(script, pattern)) &&
    !/^\/\/ @ts-check$/m.test(readFileSync(script, 'utf8'))
  )
    fail(`${script} needs "// @ts-check", or to be TypeScript`);
