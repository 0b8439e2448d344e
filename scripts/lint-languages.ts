// `npm run lint -- languages`: ruff and mypy for Python, clippy for Rust, and `// @ts-check` in JavaScript sources. Go code
// needs generated clients, so `go vet` runs where they are built (`npm test -- interop`).
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** Files of this release are older than these checks, and exempt from those that they do not pass. */
const RELEASE = 'c473e3a';
const PYTHON_TOOLS = ['ruff==0.17.8', 'mypy==2.5.0'];

process.chdir(dirname(import.meta.dirname));
const git = (...args: string[]): string[] => execFileSync('git', args, { encoding: 'utf8' }).split('\n');
const exempt = new Set(git('ls-tree', '-r', '--name-only', RELEASE));
const all = git('ls-files', '--cached', '--others', '--exclude-standard');
const added = all.filter((file) => !exempt.has(file));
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
if (added.some(isPython)) run(join(venv, 'bin/ruff'), 'check', '--no-cache', ...added.filter(isPython));
const typed = all.filter((file) => isPython(file) && isSource(file));
run(join(venv, 'bin/mypy'), '--strict', '--ignore-missing-imports', '--cache-dir', 'build/mypy', ...typed);

// The crates that the trials of libraries use take minutes to check.
for (const manifest of all.filter((file) => /(?<!libraries\/rust)\/Cargo\.toml$/.test(file))) {
  const hasNewCode = added.some((file) => file.startsWith(`${dirname(manifest)}/`) && file.endsWith('.rs'));
  const options = ['--quiet', '--all-targets', '--target-dir', 'build/clippy', '--manifest-path', manifest];
  if (isSource(manifest) || hasNewCode) run('cargo', 'clippy', ...options, '--', '--deny', 'warnings');
}

for (const script of added.filter((file) => /\.[cm]?js$/.test(file) && isSource(file)))
  if (!/^\/\/ @ts-check$/m.test(readFileSync(script, 'utf8')))
    fail(`${script} needs "// @ts-check", or to be TypeScript`);
