// @ts-check
// Adds the pinned Node to this installation, from the registry that npm is configured with. It runs on Node 18.
//   node scripts/install-node.mjs [--if-needed]
// npm runs it with the option: it then adds nothing beside a current Node, and a failure does not fail the installation.
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  chmodSync,
  closeSync,
  fsyncSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { currentNode } from '../bin/current-node.mjs';
import {
  ADDED_NODE,
  HAS_PINNED_NODE,
  NODE_PACKAGE,
  PINNED_INTEGRITY,
  PINNED_VERSION,
  remedy,
} from '../bin/pinned-node.mjs';

/**
 * @param {string} failure says what it means when the command fails
 * @param {string} command
 * @param {string[]} args
 */
function run(failure, command, args) {
  // The folder in which the user ran npm may have an .npmrc that names the registry.
  const cwd = process.env['INIT_CWD'];
  const { status, error, stderr } = spawnSync(command, args, { cwd, encoding: 'utf8' });
  if (status !== 0) throw new Error(`${failure}: ${error?.message ?? stderr.trim().split('\n')[0]}`);
}

/** @param {string} scratch an empty folder on the file system of the installation */
function addThrough(scratch) {
  const wanted = `${NODE_PACKAGE}@${PINNED_VERSION}`;
  // These undo what is inherited from the npm that installs this package.
  const alone = ['--no-global', '--no-dry-run', '--no-json', '--ignore-scripts', '--loglevel=error'];
  run(`npm could not fetch ${wanted}`, 'npm', ['pack', wanted, '--pack-destination', scratch, ...alone]);
  const tarball = join(scratch, `${NODE_PACKAGE}-${PINNED_VERSION}.tgz`);
  const integrity = `sha512-${createHash('sha512').update(readFileSync(tarball)).digest('base64')}`;
  if (integrity !== PINNED_INTEGRITY[NODE_PACKAGE]) throw new Error(`the registry's ${wanted} has another checksum`);

  const files = ['package/bin/node', 'package/LICENSE'];
  run('tar could not unpack it', 'tar', ['-xzf', tarball, '-C', scratch, '--no-same-owner', ...files]);
  const unpacked = join(scratch, 'package');
  // The user of a service is seldom the one who installs.
  for (const path of ['.', 'bin', 'bin/node']) chmodSync(join(unpacked, path), 0o755);
  run('it does not run on this system, and needs glibc', join(unpacked, 'bin/node'), ['--version']);
  const program = openSync(join(unpacked, 'bin/node'), 'r');
  fsyncSync(program);
  closeSync(program);
  rmSync(ADDED_NODE, { recursive: true, force: true });
  // The folder appears whole or not at all, also after a power failure.
  renameSync(unpacked, ADDED_NODE);
}

function makeScratch() {
  try {
    mkdirSync(dirname(ADDED_NODE), { recursive: true });
    // An interrupted run leaves its folder.
    for (const name of readdirSync(dirname(ADDED_NODE)).filter((one) => one.startsWith(`${basename(ADDED_NODE)}-`)))
      rmSync(join(dirname(ADDED_NODE), name), { recursive: true });
    return mkdtempSync(`${ADDED_NODE}-`);
  } catch (cause) {
    const { code } = /** @type {NodeJS.ErrnoException} */ (cause);
    throw new Error(`${code} in ${dirname(ADDED_NODE)}: run this as a user who may write there`, { cause });
  }
}

function add() {
  if (!HAS_PINNED_NODE) throw new Error(`there is none for ${process.platform}-${process.arch}`);
  const { stdout } = spawnSync(join(ADDED_NODE, 'bin/node'), ['--version'], { encoding: 'utf8' });
  if (stdout === `v${PINNED_VERSION}\n`) return;
  const scratch = makeScratch();
  try {
    addThrough(scratch);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

const ifNeeded = process.argv.includes('--if-needed');
const isDeclined = /\boptional\b/.test(process.env['npm_config_omit'] ?? '');
try {
  if (!ifNeeded) {
    add();
    console.error(`dstack-node: Node.js ${PINNED_VERSION} is in ${ADDED_NODE}`);
  } else if (HAS_PINNED_NODE && !isDeclined && currentNode() === null) add();
} catch (error) {
  const failure = `Node.js ${PINNED_VERSION} was not added (${error instanceof Error ? error.message : String(error)})`;
  console.error(`dstack-node: ${failure}${ifNeeded ? `; ${remedy()}` : ''}`);
  process.exitCode = ifNeeded ? 0 : 1;
}
