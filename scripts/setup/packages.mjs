// @ts-check
// Installs the packages of the services, and those workspaces of tools/ that a command needs (docs/design/dependencies.md).
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { IS_PINNED_NODE } from '../../bin/required-node.mjs';
import { root } from '../native-compile.mjs';
import { exclusively, step } from './step.mjs';

/** The tools that `npm test` and the other suites run. */
export const TEST_TOOLS = ['node', 'test', 'proto', 'evm'];

const LOCK = join(root, 'package-lock.json');
const MODULES = join(root, 'node_modules');
/** Exists while npm works. Afterwards, npm would take a half-unpacked package for a whole one. */
const UNFINISHED = join(root, 'build/installing');

/**
 * @typedef {Readonly<Record<string, string>>} Versions
 * @typedef {{ dependencies?: Versions, devDependencies?: Versions, optionalDependencies?: Versions, os?: string[], cpu?: string[] }} Locked
 */

/** True if node_modules is the result of a whole installation from today's lock file. */
function isSound() {
  const record = join(MODULES, '.package-lock.json');
  return !existsSync(UNFINISHED) && existsSync(record) && statSync(record).mtimeMs >= statSync(LOCK).mtimeMs;
}

/** @param {readonly string[]} workspaces their folders */
function areInstalled(workspaces) {
  /** @type {Readonly<Record<string, Locked>>} */
  const locked = JSON.parse(readFileSync(LOCK, 'utf8')).packages;
  /** @param {string} path */
  const isThere = (path) => {
    // A compiled tool has an optional package for each kind of machine.
    const binaries = Object.keys(locked[path]?.optionalDependencies ?? {}).filter((name) => {
      const { os, cpu } = locked[`node_modules/${name}`] ?? {};
      return os?.includes(process.platform) && cpu?.includes(process.arch);
    });
    return (
      existsSync(join(root, path)) &&
      (binaries.length === 0 || binaries.some((name) => existsSync(join(MODULES, name))))
    );
  };
  return ['', ...workspaces].every((folder) => {
    const names = Object.keys({ ...locked[folder]?.dependencies, ...locked[folder]?.devDependencies });
    return [folder, ...names.map((name) => `node_modules/${name}`)].every(isThere);
  });
}

/**
 * @param {string} title
 * @param {readonly string[]} command
 * @param {readonly string[]} workspaces
 */
function npm(title, command, workspaces) {
  const chosen = workspaces.length === 0 ? ['--no-workspaces'] : workspaces.map((folder) => `--workspace=${folder}`);
  // These undo what is inherited from `npm pack --dry-run`, NODE_ENV=production and the user's settings.
  const whole = ['--no-dry-run', '--include=dev', '--include=optional', '--include-workspace-root'];
  return step(title, [['npm', ...command, ...chosen, ...whole, '--no-audit', '--no-fund', '--loglevel=error']], {
    // Read by install-native.mjs and prepare.mjs.
    DSTACK_NODE_ADDON: 'later',
    PATH: [dirname(process.execPath), process.env['PATH']].join(delimiter),
  });
}

/** @param {readonly string[]} tools folders of tools/. The pinned Node stays if this process runs on it. */
export async function installPackages(tools = []) {
  const names = [...new Set([...(IS_PINNED_NODE ? ['node'] : []), ...tools])];
  const workspaces = names.map((name) => `tools/${name}`);
  if (isSound() && areInstalled(workspaces)) return;
  await exclusively(async () => {
    const fromScratch = !isSound();
    mkdirSync(dirname(UNFINISHED), { recursive: true });
    writeFileSync(UNFINISHED, '');
    if (fromScratch) await npm('installing packages', ['ci'], workspaces);
    // Unlike `npm ci`, this leaves a running system its packages.
    if (!areInstalled(workspaces)) await npm('installing tools', ['install', '--no-save'], workspaces);
    rmSync(UNFINISHED);
  });
}
