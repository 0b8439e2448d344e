// @ts-check
// The command that run.sh gives to `dstack dev`. It starts the programs, and shows the lines that matter of their output.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';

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
 * Returns a function that waits for a line of the program, and shows it.
 * @param {string[]} command
 * @param {{ name: string, agentSocket: string, address?: string }} app
 * @param {{ appId: string, address: string }} peer
 */
function start([program = '', ...args], app, peer) {
  const env = {
    SPIFFE_ENDPOINT_SOCKET: `unix://${pathToFileURL(app.agentSocket).pathname}`,
    DSTACK_SIMULATOR_ENDPOINT: app.agentSocket,
    LISTEN_ADDRESS: app.address ?? '127.0.0.1:0',
    PEER_ADDRESS: peer.address,
    PEER_APP_ID: peer.appId,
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
const secondPayments = { ...payments };
const servers = [payments, orders, invoices, secondPayments];
await Promise.all(servers.map(async (server) => (server.address = await freeAddress())));

process.stderr.write('\n');
process.stdout.write('payments (Go) and orders (Python) call each other:\n');
const services = [start(GO, payments, orders), start(PYTHON, orders, payments)];
for (const show of services) await show('serves as');
for (const show of services) await show('got the stamp');

process.stdout.write('\ninvoices (TypeScript) and a second process of payments call each other:\n');
const showInvoices = start(TYPESCRIPT, invoices, secondPayments);
const showSecondPayments = start(GO, secondPayments, invoices);
await showInvoices('serves as');
for (const show of [showInvoices, showSecondPayments]) await show('got the stamp');

process.stdout.write('\nAnother application of the same KMS calls all three, with copies of their programs:\n');
start(TYPESCRIPT, stranger, invoices);
start(PYTHON, stranger, payments);
await start(GO, stranger, orders)('serves as');
for (const show of [...services, showInvoices]) await show('refused');
process.exit(0);
