// `npm run bench -- --policy`: what PostgreSQL adds to a decision.
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import autocannon from 'autocannon';
import { sparePort } from '../src/cli/dev/free-port.ts';
import { opened } from '../src/cli/dev/responses.ts';
import { NOBODY } from '../src/kms/policy/webhook/webhook-generation.ts';
import { median } from './median.ts';
import { PostgresServer } from './postgres-server.ts';
import { print } from './rpc/comparisons.ts';
import { CHECKOUT, Servers } from './rpc/servers.ts';

const APPLICATIONS = 10_000;
const CALLERS = 32;
const ROUNDS = 5;
const DECISIONS = 20_000;
/** Times the CPU of a decision under a file. */
const MAX_DECISION_COST = 1.5;

export async function benchPolicy(directory: string): Promise<void> {
  const [servers, database] = [new Servers(directory), await PostgresServer.start()];
  try {
    const file = writePolicy(directory);
    dstackPolicy('import', file, '--policy', database.url());
    const [ofDatabase, ofFile] = [await serve(servers, database.url()), await serve(servers, file)];
    const round = async (): Promise<readonly [number, number]> => [
      await decisionMs(ofDatabase.url, [ofDatabase.pid, database.pid]),
      await decisionMs(ofFile.url, [ofFile.pid]),
    ];
    await round();
    const rounds: (readonly [number, number])[] = [];
    while (rounds.length < ROUNDS) rounds.push(await round());
    const sides = ([0, 1] as const).map((side) => median(rounds.map((one) => one[side])).toFixed(3));
    print({
      name: 'CPU of a decision, database : file',
      value: median(rounds.map(([a, b]) => a / b)),
      atMost: MAX_DECISION_COST,
      detail: `${sides.join(' : ')} ms`,
    });

    const before = cpuMs(ofDatabase.pid);
    dstackPolicy('revoke', '--app-id', appId(1), '--policy', database.url());
    await fetch(`${ofDatabase.url}/health`);
    const bytes = database.sql('SELECT pg_column_size(document) FROM dstack_policy ORDER BY revision DESC LIMIT 1');
    const detail = `the row has ${(Number(bytes) / 1e6).toFixed(1)} MB`;
    const value = cpuMs(ofDatabase.pid) - before;
    print({ name: 'CPU of an instance for a new revision, ms', value, atMost: null, detail, digits: 0 });
  } finally {
    servers.stop();
    await database.remove();
  }
}

/** Hashes do not compress, and neither do these. */
const hashOf = (text: string): string => hash('sha256', text);
const appId = (number: number): string => hashOf(`app ${number}`).slice(0, 40);
const composeHash = (number: number): string => hashOf(`version ${number}`);

/** A rotation has registered its next root. @returns the path */
function writePolicy(directory: string): string {
  const entries = Array.from({ length: APPLICATIONS }, (_, number) => [
    appId(number),
    { composeHashes: [composeHash(number)], allowAnyDevice: true },
  ]);
  const rootEpochs = ['0', '1'].map((epoch) => ({ caPubkey: hashOf(epoch), k256Pubkey: `02${hashOf(epoch)}` }));
  const policy = { revision: 1, osImages: [NOBODY.osImageHash], rootEpochs, apps: Object.fromEntries(entries) };
  const path = join(directory, 'policy.json');
  writeFileSync(path, `${JSON.stringify(policy, null, 2)}\n`);
  return path;
}

function dstackPolicy(...args: readonly string[]): void {
  execFileSync(process.execPath, [join(CHECKOUT, 'bin/dstack.mjs'), 'policy', ...args], {
    stdio: 'pipe',
    maxBuffer: 2 ** 26,
  });
}

async function serve(servers: Servers, policy: string): Promise<{ readonly url: string; readonly pid: number }> {
  const address = { host: '127.0.0.1', port: await sparePort() };
  const listen = `${address.host}:${address.port}`;
  const service = servers.dstack(CHECKOUT, ['policy', 'serve', '--policy', policy, '--listen', listen]);
  await opened(service, address);
  return { url: `http://${listen}`, pid: service.pid };
}

/** The CPU time of those processes for one decision. Each request is about the next application. */
async function decisionMs(url: string, pids: readonly number[]): Promise<number> {
  const used = (): number => pids.reduce((sum, pid) => sum + cpuMs(pid), 0);
  const before = used();
  let asked = 0;
  const setupRequest = (request: autocannon.Request): autocannon.Request => {
    const number = asked++ % APPLICATIONS;
    return { ...request, body: JSON.stringify({ ...NOBODY, appId: appId(number), composeHash: composeHash(number) }) };
  };
  const { non2xx, errors, mismatches } = await autocannon({
    url,
    connections: CALLERS,
    amount: DECISIONS,
    requests: [{ method: 'POST', path: '/file/app', setupRequest }],
    verifyBody: (body) => String(body).includes('"allowed"'),
  });
  if (non2xx + errors + mismatches > 0) throw new Error(`${url} did not allow every request`);
  return (used() - before) / DECISIONS;
}

/** utime, stime, cutime and cstime of proc(5), in milliseconds. */
function timesOf(pid: number): number[] {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8')
    .replace(/^.*\) /, '')
    .split(' ');
  return fields.slice(11, 15).map((ticks) => Number(ticks) * 10);
}

const total = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0);

/** With all children, since PostgreSQL serves each session in one. */
function cpuMs(pid: number): number {
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ').filter(Boolean);
  return total([pid, ...children.map(Number)].flatMap(timesOf));
}
