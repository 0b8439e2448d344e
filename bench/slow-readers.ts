// `node dist/bench/slow-readers.js`: the memory that slow readers of a large public `Info` add to a guest agent.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { fileURLToPath } from 'node:url';
import { mergeDocuments } from '../src/lib/config/merge.ts';
import { firstAnswer, FIXTURE, IDLE_MS, recordedConfig } from './recorded-agent.ts';
import { residentMiB } from './resident-memory.ts';

const DSTACK = fileURLToPath(new URL('../src/bin/dstack.js', import.meta.url));
const READERS = 200;
const COMPOSE_BYTES = 9 * 1024 * 1024;

for (const [path, isTls] of [
  ['/prpc/Info?json', false],
  ['/prpc/v1/Info?json', false],
  ['/prpc/Info?json', true],
] as const)
  process.stdout.write(`${isTls ? 'https' : 'http'} ${path}: ${await measure(path, isTls)}\n`);

async function measure(path: string, isTls: boolean): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'slow-readers-'));
  const port = await freePort();
  const agent = spawn(process.execPath, [DSTACK, 'agent', '-c', configure(directory, port)], { stdio: 'ignore' });
  const readers: Socket[] = [];
  try {
    await firstAnswer(agent, join(directory, 'dstack.sock'));
    await delay(IDLE_MS);
    const idle = residentMiB(agent.pid ?? -1);
    const place = { host: '127.0.0.1', port };
    for (let count = 0; count < READERS; count++)
      readers.push(isTls ? connectTls({ ...place, rejectUnauthorized: false }) : connect(place));
    const served = (await Promise.all(readers.map((socket) => beginsToRead(socket, path)))).filter(Boolean).length;
    let most = 0;
    for (let look = 0; look < 20; look++, await delay(100)) most = Math.max(most, residentMiB(agent.pid ?? -1));
    return `${served} of ${READERS} slow readers are served, and add ${(most - idle).toFixed(0)} MiB to ${idle.toFixed(0)}`;
  } finally {
    for (const socket of readers) socket.destroy();
    agent.kill('SIGKILL');
    rmSync(directory, { recursive: true, force: true });
  }
}

async function beginsToRead(socket: Socket, path: string): Promise<boolean> {
  socket.write(`GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
  await once(socket, 'readable');
  return String(socket.read(12)) === 'HTTP/1.1 200';
}

/** @returns the path of the configuration file */
function configure(directory: string, port: number): string {
  const [composeFile, configFile] = [join(directory, 'app-compose.json'), join(directory, 'agent.json')];
  const compose = JSON.parse(readFileSync(join(FIXTURE, 'app-compose.json'), 'utf8')) as object;
  writeFileSync(composeFile, JSON.stringify({ ...compose, public_tcbinfo: true, program: 'a'.repeat(COMPOSE_BYTES) }));
  const change = { default: { core: { compose_file: composeFile } }, external: { port } };
  writeFileSync(configFile, JSON.stringify(mergeDocuments({ ...recordedConfig(directory) }, change)));
  return configFile;
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}
