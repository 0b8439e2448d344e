// The services run on a current Node: bytes of a stranger can end an older one (docs/design/dependencies.md).
// A program that starts on an older one goes on in the pinned one. Nothing here may need more than Node 18.
import { spawn } from 'node:child_process';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { HAS_PINNED_NODE, pinnedNode, remedy } from './pinned-node.mjs';

const require = createRequire(import.meta.url);
const root = dirname(dirname(fileURLToPath(import.meta.url)));
const machine = `${process.platform}-${process.arch}`;

/**
 * Oldest versions to run on: of Node what the code is written for, of its HTTP/2 library the first that malformed
 * frames do not end.
 */
const OLDEST = { node: [24, 0, 0], nghttp2: [1, 68, 1] };

/** Oldest Node that the commands load on, where the pinned one is missing. */
const OLDEST_TO_GO_ON = [20, 18, 1];

/** Oldest Node to install the packages with. */
const OLDEST_TO_START = HAS_PINNED_NODE ? [18, 0, 0] : OLDEST_TO_GO_ON;

/** The exit status of a wrong use. A script would take 1 for the verdict "refused". */
export const CANNOT_RUN = 2;

const IS_CHILD = 'DSTACK_NODE_SWITCHED';
const FORWARDED_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR2'];

function isAtLeast(name, oldest) {
  const parts = process.versions[name].split('.').map(Number);
  const at = oldest.findIndex((part, i) => part !== parts[i]);
  return at === -1 || parts[at] > oldest[at];
}

/** Ends a program that this Node cannot even set up, before it installs anything. */
export function requireUsableNode() {
  if (isAtLeast('node', OLDEST_TO_START)) return;
  console.error(
    `dstack needs Node.js ${OLDEST_TO_START.join('.')} or newer, and this is ${process.versions.node}: https://nodejs.org`,
  );
  process.exit(CANNOT_RUN);
}

/**
 * @returns the Node to run on: this one if it is new enough, else the pinned one; null where neither is to be had
 */
export function currentNode() {
  if (Object.entries(OLDEST).every(([name, oldest]) => isAtLeast(name, oldest))) return process.execPath;
  return pinnedNode();
}

/**
 * Resolves on a current Node. On an older one the program starts again in the current one, and this never resolves.
 * Without a current one it says so, and then resolves or, on a Node that cannot load the commands, ends the process.
 * @returns {Promise<void>}
 */
export async function goOnInCurrentNode() {
  if (process.env[IS_CHILD] !== undefined) return endWithParent();
  const node = currentNode();
  if (node === process.execPath) return;
  let advice = remedy();
  if (node !== null) {
    const args = [...process.execArgv, ...process.argv.slice(1)];
    replaceProcess(node, args);
    advice = `the newer one does not start (${await runAsChild(node, args)}), so ${advice}`;
  }
  if (!isAtLeast('node', OLDEST_TO_GO_ON)) {
    console.error(`dstack: Node ${process.versions.node} is too old: ${advice}`);
    process.exit(CANNOT_RUN);
  }
  const risk = isAtLeast('nghttp2', OLDEST.nghttp2) ? '' : ' and lets a stranger crash a service over HTTP/2';
  console.error(`dstack: going on with Node ${process.versions.node}, which is too old${risk}: ${advice}`);
}

/**
 * execve keeps the process id and the sockets of a service manager. Returns where the addon cannot call it.
 * @param {string} path
 * @param {string[]} args
 */
function replaceProcess(path, args) {
  const argv = Buffer.from([path, ...args, ''].join('\0'));
  for (const folder of ['build/native', 'prebuilds']) {
    try {
      require(join(root, folder, machine, 'dstack_native.node')).execute({ path, argv });
    } catch {
      // If the fault is that of `path`, starting it as a child reports it.
    }
  }
}

/**
 * Runs a program that gets this process's signals, and ends as it does.
 * @param {string} path
 * @param {string[]} args
 * @returns {Promise<string>} why it could not be started
 */
function runAsChild(path, args) {
  // Detached, or a terminal's Ctrl-C would reach it twice.
  const child = spawn(path, args, {
    stdio: [0, 1, 2, 'ipc'],
    detached: true,
    env: { ...process.env, [IS_CHILD]: '1' },
  });
  if (child.pid !== undefined) for (const signal of FORWARDED_SIGNALS) process.on(signal, () => child.kill(signal));
  child.on('exit', (status, signal) => {
    if (signal !== null) process.removeAllListeners(signal).kill(process.pid, signal);
    process.exit(status ?? 1);
  });
  return new Promise((resolve) => child.on('error', ({ message }) => resolve(message)));
}

/** SIGKILL cannot be forwarded, but it closes the channel. */
function endWithParent() {
  delete process.env[IS_CHILD];
  if (!process.connected) process.exit(1);
  process.once('disconnect', () => process.kill(process.pid, 'SIGTERM'));
  process.channel.unref();
}
