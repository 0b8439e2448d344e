// Part of `npm run bench -- --verify`: CPU and memory of a `dstack verifier` process that judges fresh TDX evidence.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Pool } from 'undici';
import { recordingJson } from '../src/attestation/recording.js';
import { freePort } from '../src/cli/dev/free-port.js';
import { certificatePem } from '../src/lib/x509/pem.js';
import { vendorAnswers } from '../src/simulator/vendor-answers.js';
import { cpuMillis } from './measure.js';
import { percentile } from './median.js';
import { residentMiB } from './resident-memory.js';
import { freshBodies, machine, seed, type Way, WAYS } from './verify-requests.js';

const CONNECTIONS = 16;
const IN_A_ROUND = 500;
const VERDICTS = 100_000;
const [WARM_UP_ROUNDS, ROUNDS] = [4, 9];
/** Largest CPU of a verdict, in cold quotes, and largest growth of memory. */
const [CPU_BOUND, GROWTH_BOUND] = [1, 1.1];

/**
 * @param coldQuote milliseconds of CPU for a quote with cold caches, measured now
 * @returns the lines to print; sets the exit code when a bound is missed
 */
export function service(coldQuote: () => number): Promise<string[]> {
  return withService((pid, pool) => cpu(pid, pool, coldQuote));
}

/** `--verify --memory`, which takes about five minutes. */
export async function benchServiceMemory(): Promise<void> {
  process.stdout.write(`${(await withService((pid, pool) => memory(pid, pool, VERDICTS))).join('\n')}\n`);
}

async function withService(measure: (pid: number, pool: Pool) => Promise<string[]>): Promise<string[]> {
  const { pid, pool, stop } = await startService();
  try {
    return await measure(pid, pool);
  } finally {
    await stop();
  }
}

async function cpu(pid: number, pool: Pool, coldQuote: () => number): Promise<string[]> {
  const rounds = WAYS.map((): { ms: number; ratio: number }[] => []);
  for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++)
    for (const [index, way] of WAYS.entries()) {
      const bodies = await freshBodies(way, IN_A_ROUND);
      const before = cpuMillis(pid);
      await send(pool, way, bodies);
      const ms = (cpuMillis(pid) - before) / IN_A_ROUND;
      if (round >= 0) rounds[index]?.push({ ms, ratio: ms / coldQuote() });
    }
  return [
    'dstack verifier, strict verdicts with the image on generated TDX evidence; median milliseconds of CPU, all threads',
    ...WAYS.map(({ name }, index) => {
      const [ms = 0, ratio = 0] = (['ms', 'ratio'] as const).map((key) =>
        percentile(rounds[index]?.map((round) => round[key]) ?? [], 50),
      );
      if (!(ratio <= CPU_BOUND)) process.exitCode = 1;
      return `  ${name.padEnd(54)} ${ms.toFixed(3)}   ${ratio.toFixed(2)} times the cold quote (bound ${CPU_BOUND})`;
    }),
  ];
}

/** The heap rises and falls with each collection, so each fifth of the run counts with its lowest sample. */
async function memory(pid: number, pool: Pool, verdicts: number): Promise<string[]> {
  const samples: { resident: number; heap: number }[] = [];
  for (let sent = 0; sent < verdicts;)
    for (const way of WAYS) {
      await send(pool, way, await freshBodies(way, IN_A_ROUND));
      sent += IN_A_ROUND;
      const metrics = await (await pool.request({ method: 'GET', path: '/metrics' })).body.text();
      const heap = Number(/^nodejs_heap_size_used_bytes (\d+)/m.exec(metrics)?.[1]) / 2 ** 20;
      samples.push({ resident: residentMiB(pid), heap });
    }
  const line = (name: string, key: 'resident' | 'heap'): string => {
    const fifths = [0, 1, 2, 3, 4].map((fifth) =>
      Math.min(
        ...samples.slice((fifth * samples.length) / 5, ((fifth + 1) * samples.length) / 5).map((one) => one[key]),
      ),
    );
    const growth = (fifths[4] ?? 0) / (fifths[1] ?? 0);
    if (!(growth <= GROWTH_BOUND)) process.exitCode = 1;
    const figures = fifths.map((mib) => mib.toFixed(0)).join(', ');
    return `  ${name.padEnd(28)} ${figures}   the last is ${growth.toFixed(2)} times the second (bound ${GROWTH_BOUND})`;
  };
  return [
    `dstack verifier, least memory in each fifth of ${verdicts.toLocaleString('en')} verdicts; MiB`,
    line('resident', 'resident'),
    line('heap of the main thread', 'heap'),
  ];
}

async function send(pool: Pool, { path, type, isAccepted }: Way, bodies: (string | Uint8Array)[]): Promise<void> {
  const connection = async (): Promise<void> => {
    for (let body = bodies.pop(); body !== undefined; body = bodies.pop()) {
      const response = await pool.request({ method: 'POST', path, headers: { 'content-type': type }, body });
      const bytes = Buffer.from(await response.body.arrayBuffer());
      if (response.statusCode !== 200 || !isAccepted(bytes)) throw new Error(`not accepted: ${bytes.toString()}`);
    }
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, connection));
}

/** As an operator starts it, with the log at its usual level. */
async function startService(): Promise<{ pid: number; pool: Pool; stop: () => Promise<void> }> {
  const directory = mkdtempSync(join(tmpdir(), 'dstack-bench-verifier-'));
  const written = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  const port = await freePort(0);
  const attestation = {
    insecure_allow_external_trust_anchors: true,
    root_ca: { tdx: written('root.pem', certificatePem(machine.root)) },
    collateral_file: written('collateral.json', recordingJson(vendorAnswers(seed, { now: Date.now() / 1000 }))),
  };
  const config = { address: '127.0.0.1', port, image_cache_dir: directory, image_download_url: '', attestation };
  const program = new URL('../src/bin/dstack.js', import.meta.url).pathname;
  const log = openSync(join(directory, 'log'), 'w');
  const child = spawn(process.execPath, [program, 'verifier', '-c', written('verifier.json', JSON.stringify(config))], {
    stdio: ['ignore', 'ignore', log],
  });
  closeSync(log);
  const ended = once(child, 'exit');
  process.once('exit', () => {
    child.kill();
    rmSync(directory, { recursive: true, force: true });
  });
  const pool = new Pool(`http://127.0.0.1:${port}`, { connections: CONNECTIONS });
  const isUp = (): Promise<boolean> =>
    pool.request({ method: 'GET', path: '/health' }).then(
      ({ body }) => body.dump().then(() => true),
      () => false,
    );
  while (!(await isUp())) {
    if (child.exitCode !== null)
      throw new Error(`dstack verifier ended: ${readFileSync(join(directory, 'log'), 'utf8')}`);
    await delay(100);
  }
  const stop = async (): Promise<void> => {
    await pool.close();
    child.kill();
    await ended;
  };
  return { pid: child.pid ?? -1, pool, stop };
}
