// Part of `npm run bench -- --verify`: CPU and memory of a `dstack verifier` process that judges fresh TDX evidence.
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { Pool } from 'undici';
import { VerifyRequestSchema, VerifyResponseSchema } from '../gen/dstack/verifier/v1/verifier_pb.js';
import type { Attestation } from '../src/attestation/evidence/attestation.js';
import { formatEventLog } from '../src/attestation/event-log/tdx-event-json.js';
import { recordingJson } from '../src/attestation/recording.js';
import { encodeAttestation } from '../src/attestation/wire/decode.js';
import { freePort } from '../src/cli/dev/free-port.js';
import { REPORT_DATA_TAG, taggedReportData } from '../src/lib/crypto/report-data.js';
import { hex } from '../src/lib/encoding/hex.js';
import { certificatePem } from '../src/lib/x509/pem.js';
import { developmentOsImage } from '../src/simulator/os-image.js';
import { createDevelopmentTdx } from '../src/simulator/tdx-platform.js';
import { vendorAnswers } from '../src/simulator/vendor-answers.js';
import { cpuMillis } from './measure.js';
import { percentile } from './median.js';
import { residentMiB } from './resident-memory.js';

const CONNECTIONS = 16;
const IN_A_ROUND = 500;
const VERDICTS = 100_000;
const [WARM_UP_ROUNDS, ROUNDS] = [4, 9];
/** Largest CPU of a verdict, in cold quotes, and largest growth of memory. */
const [CPU_BOUND, GROWTH_BOUND] = [1, 1.1];

const seed = new Uint8Array(32).fill(1);
const composeHash = new Uint8Array(32).fill(0xc0);
const { osImageHash, tdx: vmConfig } = developmentOsImage(seed);
const machine = createDevelopmentTdx({
  seed,
  clock: () => Date.now() / 1000,
  app: {
    appId: composeHash.subarray(0, 20),
    composeHash,
    instanceId: new Uint8Array(20).fill(0x10),
    keyProvider: { name: 'kms', id: 'c5'.repeat(91) },
    storageFs: 'zfs',
  },
  imageHash: osImageHash,
  vmConfig: JSON.stringify(vmConfig),
});
const EXPECTED = { composeHash: hex(composeHash), osImageHash: hex(osImageHash), strict: true, accept: ['simulated'] };

interface Way {
  readonly name: string;
  readonly path: string;
  readonly type: string;
  readonly body: (attestation: Attestation, challenge: string) => string | Uint8Array;
  readonly isAccepted: (response: Buffer) => boolean;
}

const WAYS: readonly Way[] = [
  {
    name: 'Verify in protobuf, an attestation',
    path: '/dstack.verifier.v1.Verifier/Verify',
    type: 'application/proto',
    body: (attestation, challenge) =>
      toBinary(
        VerifyRequestSchema,
        create(VerifyRequestSchema, { evidence: encodeAttestation(attestation), challenge, ...EXPECTED }),
      ),
    isAccepted: (response) => fromBinary(VerifyResponseSchema, response).accepted,
  },
  {
    name: 'Verify in JSON, the response of /attestation',
    path: '/prpc/Verify',
    type: 'application/json',
    body: (attestation, challenge) =>
      JSON.stringify({
        evidence_text: attestationResponse(attestation, challenge),
        challenge,
        compose_hash: EXPECTED.composeHash,
        os_image_hash: EXPECTED.osImageHash,
        strict: true,
        accept: EXPECTED.accept,
      }),
    isAccepted: (response) => response.includes('{"accepted":true,'),
  },
  {
    name: "upstream's POST /verify, an attestation",
    path: '/verify',
    type: 'application/json',
    body: (attestation) => JSON.stringify({ attestation: hex(encodeAttestation(attestation)) }),
    isAccepted: (response) => response.includes('{"is_valid":true,'),
  },
];

/** With the fields that the guest agent gives it. */
function attestationResponse(attestation: Attestation, challenge: string): string {
  const { platform, stack } = attestation;
  if (platform.kind !== 'tdx') throw new Error('not TDX');
  return JSON.stringify({
    platform: 'dstack-tdx',
    quote: Buffer.from(platform.quote).toString('base64'),
    event_log: formatEventLog(platform.eventLog),
    vm_config: stack.config,
    challenge,
    report_data: hex(stack.reportData),
    hash_algorithm: 'sha512',
    attestation: hex(encodeAttestation(attestation)),
    app_id: EXPECTED.composeHash.slice(0, 40),
    compose_hash: EXPECTED.composeHash,
    instance_id: '10'.repeat(20),
    os_image_hash: EXPECTED.osImageHash,
    fresh: true,
    age_seconds: 0,
  });
}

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
      const bodies = await freshBodies(way);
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
      await send(pool, way, await freshBodies(way));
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

/** Each has another challenge, and so another quote. */
async function freshBodies(way: Way): Promise<(string | Uint8Array)[]> {
  const bodies = [];
  while (bodies.length < IN_A_ROUND) {
    const challenge = randomBytes(32);
    bodies.push(way.body(await machine.attest(taggedReportData(REPORT_DATA_TAG.appData, challenge)), hex(challenge)));
  }
  return bodies;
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
