// @ts-check
// Runs the programs of a set-up step, and shows that they are at work.
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { root } from '../native-compile.mjs';

const SIGNALS = /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP']);

/**
 * Names what is being done, on standard error. A terminal also sees the seconds pass.
 * @param {string} title
 * @returns {() => void} ends the line
 */
function showProgress(title) {
  const { stderr } = process;
  if (!stderr.isTTY) {
    stderr.write(`${title} …\n`);
    return () => undefined;
  }
  const started = performance.now();
  const show = () => stderr.write(`\r${title} … ${Math.round((performance.now() - started) / 1000)} s`);
  const timer = setInterval(show, 1000);
  show();
  return () => {
    clearInterval(timer);
    stderr.write('\n');
  };
}

/**
 * Runs commands side by side in the checkout. If one fails, this shows its output and ends the process.
 * @param {string} title
 * @param {readonly (readonly [string, ...string[]])[]} commands
 * @param {Readonly<Record<string, string>>} env
 */
export async function step(title, commands, env = {}) {
  const endLine = showProgress(title);
  const children = commands.map(([program, ...args]) =>
    spawn(program, args, { cwd: root, stdio: ['ignore', 'pipe', 'pipe'], env: { ...process.env, ...env } }),
  );
  /**
   * An interrupted npm would go on removing files beside the next run.
   * @param {NodeJS.Signals} signal
   */
  const interrupt = (signal) => {
    for (const child of children) child.kill('SIGKILL');
    endLine();
    process.kill(process.pid, signal);
  };
  for (const signal of SIGNALS) process.once(signal, interrupt);
  const results = await Promise.all(
    children.map(async (child) => {
      let output = '';
      for (const stream of [child.stdout, child.stderr])
        stream.setEncoding('utf8').on('data', (text) => (output += text));
      const [status, signal] = await once(child, 'close');
      return { status: status ?? signal, output };
    }),
  );
  for (const signal of SIGNALS) process.off(signal, interrupt);
  endLine();
  const failed = results.find(({ status }) => status !== 0);
  if (failed === undefined) return;
  await new Promise((written) =>
    process.stderr.write(`${failed.output}${title} failed with status ${failed.status}\n`, written),
  );
  process.exit(1);
}

/**
 * Does `work` while no other command sets this checkout up. The lock is an abstract socket, which ends with its process.
 * @param {() => Promise<void>} work
 */
export async function exclusively(work) {
  if (process.platform !== 'linux') return work();
  const name = `\0dstack-setup-${createHash('sha256').update(root).digest('hex')}`;
  const lock = createServer((socket) => socket.destroy());
  const isTaken = () =>
    once(lock.listen(name), 'listening').then(
      () => false,
      ({ code }) => code === 'EADDRINUSE',
    );
  if (await isTaken()) {
    const endLine = showProgress('waiting for another command that sets up this clone');
    while (await isTaken()) await delay(200);
    endLine();
  }
  return work().finally(() => lock.close());
}
