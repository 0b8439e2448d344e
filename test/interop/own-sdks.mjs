import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { addStrayFiles } from '../support/stray-files.ts';
import { documentedSnippet } from './documented-snippet.mjs';
import { run } from './process.mjs';

/**
 * Installs the wheel of `sdk/python` into an empty environment, with no package index at hand. Resolves to the command
 * that runs the checks, with the documented snippet as its argument.
 * @param amongStrays builds it among stray files, which the wheels of 0.5 and earlier would take
 */
export async function ownPythonSdk(root, work, { amongStrays = false } = {}) {
  const [source, wheels, venv] = ['source', 'wheels', 'venv'].map((name) => join(work, name));
  fresh(work, join(root, 'sdk', 'python'), source);
  const sources = filesIn(join(source, 'dstack'));
  if (amongStrays) addStrayFiles(source, ['.', 'dstack']);
  await run('python3', ['-m', 'venv', venv], {});
  const pip = [join(venv, 'bin', 'python'), '-m', 'pip', '--quiet', '--disable-pip-version-check'];
  await run(pip[0], [...pip.slice(1), 'wheel', '--no-deps', '--wheel-dir', wheels, source], {});
  const [wheel] = readdirSync(wheels);
  await run(pip[0], ['-m', 'zipfile', '--extract', join(wheels, wheel), join(work, 'unpacked')], {});
  assert.deepEqual(filesIn(join(work, 'unpacked/dstack')), sources);
  await run(pip[0], [...pip.slice(1), 'install', '--no-index', join(wheels, wheel)], {});
  const { load, client, call } = documentedSnippet('Python');
  const snippet = join(work, 'snippet.py');
  writeFileSync(snippet, [load, client, call, 'print(key.hex(), end="")', ''].join('\n'));
  return [pip[0], '-B', join(root, 'test', 'interop', 'python', 'own_sdk.py'), snippet];
}

/** Compiles the documented snippet and the checks against the packed crate of `sdk/rust`. */
export async function ownRustSdk(root, work) {
  const [source, target] = ['source', 'target'].map((name) => join(work, name));
  fresh(work, join(root, 'sdk', 'rust'), source);
  const env = { CARGO_TARGET_DIR: target };
  await run('cargo', ['test', '--quiet'], { cwd: source, env });
  const sources = filesIn(join(source, 'src'));
  addStrayFiles(source, ['.', 'src']);
  await run('cargo', ['package', '--quiet', '--allow-dirty'], { cwd: source, env });
  const packed = readdirSync(join(target, 'package')).find((name) => !name.endsWith('.crate') && name !== 'tmp-crate');
  cpSync(join(target, 'package', packed), join(work, 'packed'), { recursive: true });
  assert.deepEqual(filesIn(join(work, 'packed/src')), sources);
  await installAsInManual(root, join(work, 'readme'), target);
  return rustChecks(root, work, target);
}

/** The same against the sources of `sdk/rust`. Checkouts that share `target` compile the dependencies once. */
export function unpackedRustSdk(root, work, target) {
  fresh(work, join(root, 'sdk', 'rust'), join(work, 'packed'));
  return rustChecks(root, work, target);
}

/** Runs the manual's commands for Python and Rust as written, on a copy of the SDKs, in a project that then uses each. */
async function installAsInManual(root, work, target) {
  const clone = join(work, 'clone');
  fresh(work, join(root, 'sdk'), join(clone, 'sdk'));
  const page = readFileSync(join(root, 'docs/guides/installing.md'), 'utf8');
  const commandFor = (language) =>
    new RegExp(`^\\| \\[${language}\\].* \\| \`(.*)\` \\|$`, 'm').exec(page)[1].replace('<folder>', '"$CLONE"');
  const steps = [
    'python3 -m venv venv && . venv/bin/activate',
    commandFor('Python'),
    'python -c "from dstack import AsyncDstackClient, DstackClient"',
    'cargo new --quiet --vcs none mine && cd mine',
    'echo "[workspace]" >>Cargo.toml',
    commandFor('Rust'),
    'echo "pub use dstack_sdk::DstackClient;" >>src/main.rs',
    'cargo build --quiet',
  ];
  await run('bash', ['-ec', steps.join('\n')], { cwd: work, env: { CLONE: clone, CARGO_TARGET_DIR: target } });
}

async function rustChecks(root, work, target) {
  const checks = join(work, 'checks');
  cpSync(join(root, 'test', 'interop', 'rust-own-sdk'), checks, { recursive: true });
  const { load, client, call } = documentedSnippet('Rust');
  const body = [client, call, 'key.iter().for_each(|byte| print!("{byte:02x}"));', 'Ok(())'];
  const main = `fn main() -> Result<(), Box<dyn std::error::Error>> {\n${body.join('\n')}\n}\n`;
  mkdirSync(join(checks, 'src', 'bin'));
  writeFileSync(join(checks, 'src', 'bin', 'snippet.rs'), `${load}\n${main}`);
  await run('cargo', ['build', '--quiet'], { cwd: checks, env: { CARGO_TARGET_DIR: target } });
  return [join(target, 'debug', 'own-sdk-checks'), join(target, 'debug', 'snippet')];
}

const filesIn = (folder) => readdirSync(folder, { recursive: true }).toSorted();

/** Copies the sources, because build tools write files next to them. */
function fresh(work, from, to) {
  rmSync(work, { recursive: true, force: true });
  mkdirSync(work, { recursive: true });
  cpSync(from, to, { recursive: true, filter: (path) => !/\/(target|__pycache__)$/.test(path) });
}
