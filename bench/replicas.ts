// `npm run bench -- --fleet`: attested clients that know two KMSs, one of which is killed and started again every minute.
import { closeSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parse, stringify } from 'smol-toml';
import { Admin } from '../gen/dstack/kms/v1/admin_pb.ts';
import { createAdminCall } from '../src/cli/shared/admin/admin-client.ts';
import { answered, ok } from '../src/cli/dev/responses.ts';
import { bringUp, type RunningSystem } from '../src/cli/dev/bring-up.ts';
import { type DstackProcess, startDstack } from '../src/cli/dev/child.ts';
import { freePort } from '../src/cli/dev/free-port.ts';
import { tlsClient } from '../src/cli/dev/http.ts';
import type { Workspace } from '../src/cli/dev/workspace.ts';
import { fleet, type Pair } from './fleet.ts';
import { temporaryCa } from './kms-storm.ts';
import { spread } from './probed.ts';
import { type Called, ReplicaClient } from './replica-client.ts';
import { residentMiB } from './resident-memory.ts';

export interface FleetLoad {
  readonly clients: number;
  readonly seconds: number;
}

/** Milliseconds between two calls of a client. */
const CALL_EVERY_MS = 5_000;
const MINUTE_MS = 60_000;
/** Milliseconds for which the killed KMS is away; a third of the time in a short run. */
const AWAY_MS = 5_000;
/** Largest growth of memory from any minute to a later one. */
const FLAT = 1.15;
/** New connections of each client before the run: the heap grows until the first thorough garbage collections. */
const WARM_UP_ROUNDS = 5;
const WARM_UP_AT_ONCE = 12;

/**
 * Prints how the calls ended, and the memory of the KMS that is not killed.
 * @throws Error when a call failed at both KMSs, keys differ, or memory grows
 */
export async function benchFleet(workspace: Workspace, { clients, seconds }: FleetLoad): Promise<void> {
  const log = openSync(join(workspace.directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log);
  const { kmsUrl, kmsCa } = running.system;
  const admin = createAdminCall({ config: workspace.paths.kmsConfig, address: null });
  await admin(Admin.method.setHandoverWindow, { seconds: 600 });
  const killed = new KilledKms(await replicaConfig(workspace, running), kmsCa, log);
  try {
    await killed.start();
    const ca = readFileSync(kmsCa, 'utf8');
    const identities = fleet(workspace, running.system, clients, await temporaryCa(running));
    await warmUp(identities, kmsUrl, ca);
    const urls = [kmsUrl, killed.url];
    const end = performance.now() + seconds * 1000;
    const killEveryMs = Math.min(MINUTE_MS, (seconds * 1000) / 3);
    const calls = identities.map((pair, at) =>
      callUntil(end, new ReplicaClient({ urls: at % 2 === 0 ? urls : urls.toReversed(), pair, ca, number: at })),
    );
    const memory = await killRepeatedly(killed, running.processes[0]?.pid ?? -1, end, killEveryMs);
    report((await Promise.all(calls)).flat(), { clients, seconds, kills: killed.kills, memory });
  } finally {
    await killed.stop();
    await running.stop();
    closeSync(log);
  }
}

/** Writes the configuration of a KMS that gets its keys from the running one. @returns its path and URL */
async function replicaConfig(
  { directory, paths }: Workspace,
  { system }: RunningSystem,
): Promise<{ readonly file: string; readonly url: string }> {
  const client = tlsClient(system.kmsUrl, system.kmsCa, null);
  const root = ok(await client.post('/prpc/GetMeta?json', {})).json()['k256_pubkey'];
  await client.close();
  const port = await freePort(0);
  const first = parse(readFileSync(paths.kmsConfig, 'utf8')) as { readonly core: object };
  const core = {
    ...first.core,
    cert_dir: join(directory, 'replica-keys'),
    join: [system.kmsUrl],
    expected_root: root,
    onboard: { address: '127.0.0.1', port, auto_bootstrap_domain: 'localhost' },
  };
  const file = join(directory, 'replica.toml');
  writeFileSync(file, stringify({ rpc: { address: '127.0.0.1', port }, core }));
  return { file, url: `https://localhost:${port}` };
}

class KilledKms {
  readonly url: string;
  kills = 0;
  readonly #file: string;
  readonly #ca: string;
  readonly #log: number;
  #process: DstackProcess | null = null;

  constructor({ file, url }: { readonly file: string; readonly url: string }, ca: string, log: number) {
    this.url = url;
    this.#file = file;
    this.#ca = ca;
    this.#log = log;
  }

  /** Resolves when it is ready. */
  async start(): Promise<void> {
    this.#process = startDstack('second KMS', ['kms', '--config', this.#file], this.#log);
    const client = tlsClient(this.url, this.#ca, null);
    await answered(this.#process, () => client.get('/ready'));
    await client.close();
  }

  async kill(): Promise<void> {
    process.kill(this.#process?.pid ?? -1, 'SIGKILL');
    this.kills++;
    await this.stop();
  }

  async stop(): Promise<void> {
    await this.#process?.stop(0);
  }
}

async function warmUp(identities: readonly Pair[], url: string, ca: string): Promise<void> {
  const waiting = Array.from({ length: WARM_UP_ROUNDS }, () => [...identities.entries()])
    .flat()
    .values();
  const work = async (): Promise<void> => {
    for (const [number, pair] of waiting) {
      const client = new ReplicaClient({ urls: [url], pair, ca, number });
      await client.getAppKey();
      client.close();
    }
  };
  await Promise.all(Array.from({ length: WARM_UP_AT_ONCE }, work));
}

/** Calls evenly, since a fleet does not call all at once. */
async function callUntil(end: number, client: ReplicaClient): Promise<readonly Called[]> {
  const calls: Called[] = [];
  await delay(Math.random() * CALL_EVERY_MS);
  while (performance.now() < end) {
    const next = performance.now() + CALL_EVERY_MS;
    calls.push(await client.getAppKey());
    await delay(Math.max(0, Math.min(next, end) - performance.now()));
  }
  client.close();
  return calls;
}

/** @returns the memory of the process `survivor` in MiB before each kill and at the end */
async function killRepeatedly(kms: KilledKms, survivor: number, end: number, everyMs: number): Promise<number[]> {
  const memory: number[] = [];
  for (let at = performance.now() + everyMs; at < end; at += everyMs) {
    await delay(at - performance.now());
    memory.push(residentMiB(survivor));
    await kms.kill();
    await delay(Math.min(AWAY_MS, everyMs / 3));
    await kms.start();
  }
  await delay(end - performance.now());
  return [...memory, residentMiB(survivor)].map(Math.round);
}

interface Run extends FleetLoad {
  readonly kills: number;
  readonly memory: readonly number[];
}

function report(calls: readonly Called[], { clients, seconds, kills, memory }: Run): void {
  const failed = calls.filter(({ failures }) => failures.length > 1);
  const retried = calls.filter(({ failures }) => failures.length === 1);
  const keys = new Set(calls.flatMap(({ key }) => (key === null ? [] : [key])));
  process.stdout.write(
    [
      `${clients} attested clients, two KMSs, ${seconds} s; one KMS killed and started again ${kills} times`,
      `  GetAppKey: ${calls.length} calls, ${retried.length} of them answered after one retry, ${failed.length} failed`,
      `  ${spread(calls.map(({ ms }) => ms))}`,
      `  memory of the other KMS: ${memory.join(', ')} MiB`,
      '',
    ].join('\n'),
  );
  if (failed.length > 0) throw new Error(`${failed.length} calls failed: ${failed[0]?.failures.join('; then ')}`);
  if (keys.size !== 1) throw new Error(`the KMSs gave ${keys.size} different keys`);
  // Until the first kill, the KMS has had only half of the clients connected at once.
  const loaded = memory.slice(1);
  const growth = Math.max(...loaded.map((mib, minute) => Math.max(...loaded.slice(minute)) / mib));
  if (seconds >= 600 && growth > FLAT) throw new Error(`memory grew by ${Math.round((growth - 1) * 100)} %`);
}
