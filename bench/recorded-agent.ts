// Part of `npm run bench`: the dearer calls of a guest agent on recorded evidence, its start and its memory.
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { cpuEach, type Target } from './measure.js';
import { percentile } from './median.js';
import { residentMiB } from './resident-memory.js';

const ROOT = new URL('../../', import.meta.url);
export const FIXTURE = fileURLToPath(new URL('fixtures/simulator', ROOT));
const DSTACK = fileURLToPath(new URL('dist/src/bin/dstack.js', ROOT));

/** Calls, each with what the existing agent needs for it on the same evidence, in units of this agent's Sign. */
const CALLS = {
  Sign: { path: '/Sign', body: '{"algorithm":"secp256k1","data":"68656c6c6f"}', existing: null },
  GetTlsKey: { path: '/GetTlsKey', body: '{"subject":"a","usage_server_auth":true}', existing: 3.3 },
  'GetTlsKey with evidence': {
    path: '/GetTlsKey',
    body: '{"subject":"a","usage_server_auth":true,"usage_ra_tls":true}',
    existing: 3.6,
  },
  GetQuote: { path: '/GetQuote', body: '{"report_data":"68656c6c6f"}', existing: 2.6 },
} as const;

type CallName = keyof typeof CALLS;
const NAMES = Object.keys(CALLS) as CallName[];

/** The speed of a shared core changes from second to second, so calls are compared within short rounds. */
const ROUNDS = 6;
const WARM_UP_ROUNDS = 2;
const REQUESTS = 2_000;
/** Milliseconds after the start until the memory of an idle agent is read. */
export const IDLE_MS = 2_000;

/** @param directory an existing one, for the agent's sockets */
export async function recordedAgent(directory: string): Promise<string> {
  const from = performance.now();
  const agent = spawn(process.execPath, [DSTACK, 'simulator', '--fixture', FIXTURE, '--listen', directory], {
    stdio: 'ignore',
  });
  const pid = agent.pid ?? -1;
  const kill = (): void => void agent.kill('SIGKILL');
  process.once('exit', kill);
  try {
    const socketPath = join(directory, 'dstack.sock');
    await firstAnswer(agent, socketPath);
    const startMs = performance.now() - from;
    await delay(IDLE_MS);
    const idle = residentMiB(pid);
    const calls = await ratios(socketPath, pid);
    return (
      `guest agent on recorded evidence: first answer after ${startMs.toFixed(0)} ms, ` +
      `${idle.toFixed(0)} MiB idle, ${residentMiB(pid).toFixed(0)} MiB after load\n${calls}`
    );
  } finally {
    kill();
    process.off('exit', kill);
  }
}

async function ratios(socketPath: string, pid: number): Promise<string> {
  const rounds: Record<CallName, number>[] = [];
  for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++) {
    const ms = {} as Record<CallName, number>;
    for (const name of NAMES) ms[name] = await cpuEach(target(name, socketPath, pid), REQUESTS);
    if (round >= WARM_UP_ROUNDS) rounds.push(ms);
  }
  return NAMES.map((name) => {
    const ratio = percentile(
      rounds.map((ms) => ms[name] / ms.Sign),
      50,
    );
    const { existing } = CALLS[name];
    return `  ${name.padEnd(24)} ${ratio.toFixed(2)} of Sign${existing === null ? '' : `; existing agent ${existing}`}\n`;
  }).join('');
}

function target(name: CallName, socketPath: string, pid: number): Target {
  const { path, body } = CALLS[name];
  const headers = { 'content-type': 'application/json' };
  return { name, pid, options: { url: `http://localhost${path}`, socketPath, method: 'POST', headers, body } };
}

/** Resolves when a starting agent has given a key. */
export async function firstAnswer(agent: ChildProcess, socketPath: string): Promise<void> {
  while (!existsSync(socketPath) || !(await answers(socketPath))) {
    if (agent.exitCode !== null) throw new Error('the guest agent did not start');
    await delay(5);
  }
}

function answers(socketPath: string): Promise<boolean> {
  return new Promise((resolve) => {
    request({ socketPath, path: '/GetKey?path=a' }, (response) => {
      response.resume();
      resolve(response.statusCode === 200);
    })
      .on('error', () => resolve(false))
      .end();
  });
}

/** Configuration of an agent on recorded evidence, with its sockets in `directory`. */
export function recordedConfig(directory: string): object {
  const core = {
    platform: 'fixture',
    keys_file: join(FIXTURE, 'appkeys.json'),
    compose_file: join(FIXTURE, 'app-compose.json'),
    sys_config_file: join(FIXTURE, 'sys-config.json'),
    simulator: { attestation_file: join(FIXTURE, 'attestation.bin') },
  };
  return {
    default: { core },
    internal: { address: `unix:${join(directory, 'dstack.sock')}` },
    'internal-v0': { address: `unix:${join(directory, 'tappd.sock')}` },
    external: { address: '127.0.0.1', port: 0 },
  };
}
