// @ts-check
// The command that run.sh gives to `dstack dev`. It starts the programs, and shows the lines that matter of their output.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

const system = JSON.parse(readFileSync(`${process.env['DSTACK_DEV_DIR']}/system.json`, 'utf8'));
const [payments, orders, invoices, stranger] = system.applications;
const GO = ['payments/payments'];
const PYTHON = ['venv/bin/python', 'orders/orders.py'];
const TYPESCRIPT = [process.execPath, 'invoices/invoices.mjs'];

async function freeAddress() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  server.close();
  return `127.0.0.1:${port}`;
}

/**
 * The ids that a service's Compose file names.
 * @param {{ file: string }} app
 */
function idsOf({ file }) {
  const lines = readFileSync(file, 'utf8').matchAll(/^ +(\w+_APP_ID): (\w+)$/gm);
  return Object.fromEntries([...lines].map(([, name, id]) => [name, id]));
}

/**
 * Returns a function that waits for a line of the program, and shows it.
 * @param {string[]} command
 * @param {{ name: string, folder: string, agentSocket: string, address?: string }} app
 * @param {Record<string, string>} ids
 * @param {{ address: string }} peer
 */
function start([program = '', ...args], app, ids, peer) {
  const env = {
    DSTACK_SIMULATOR_ENDPOINT: app.agentSocket,
    SVID_DIRECTORY: `${app.folder}/svid`,
    LISTEN_ADDRESS: app.address ?? '127.0.0.1:0',
    PEER_ADDRESS: peer.address,
    ...ids,
  };
  const child = spawn(program, args, { cwd: 'build/cluster-example', env });
  process.on('exit', () => child.kill('SIGKILL'));
  /** @type {Set<string>} */
  const lines = new Set();
  for (const output of [child.stdout, child.stderr]) createInterface(output).on('line', (line) => lines.add(line));
  return async (/** @type {string} */ beginning) => {
    for (let tries = 0; tries < 600 && child.stdout.readable; tries++) {
      const found = [...lines].find((line) => line.startsWith(beginning));
      if (found !== undefined) return process.stdout.write(`${app.name.padEnd(9)} ${found}\n`);
      await sleep(100);
    }
    process.stderr.write([`${app.name} did not say "${beginning}", but:`, ...lines, ''].join('\n'));
    return process.exit(1);
  };
}

for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1));
await Promise.all([payments, orders, invoices].map(async (server) => (server.address = await freeAddress())));
const ring = [
  { program: GO, app: payments, peer: orders },
  { program: PYTHON, app: orders, peer: invoices },
  { program: TYPESCRIPT, app: invoices, peer: payments },
];

process.stderr.write('\n');
process.stdout.write('payments (Go) calls orders (Python), which calls invoices (TypeScript), which calls payments:\n');
const services = ring.map(({ program, app, peer }) => start(program, app, idsOf(app), peer));
for (const show of services) await show('serves as');
for (const show of services) await show('got the stamp');

process.stdout.write('\nAnother application of the same KMS calls all three, with copies of their programs:\n');
const [showCopy] = ring.map(({ program, app, peer }) => start(program, stranger, idsOf(app), peer));
await showCopy?.('serves as');
for (const show of services) await show('refused');
process.exit(0);
