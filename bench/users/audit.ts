// The part `audit`: the commands that fetch a replica's audit log over TLS, beside `dstack audit verify` of its folder.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { tokenOf } from '../../src/cli/fleet/machines/admin-tokens.ts';
import { readFleetFile } from '../../src/cli/shared/fleet-file/fleet-file.ts';
import { portOf } from '../../src/cli/shared/fleet-file/fleet-schema.ts';
import { caFile, logFolder } from '../../src/cli/shared/fleet-folder/paths.ts';
import { addRecords, tokenRelease } from '../long-log.ts';
import { type OneReplica, withOneReplica } from '../one-replica.ts';
import { print } from '../rpc/comparisons.ts';
import { inRounds, type Result, type Rounds } from '../rpc/rounds.ts';
import { type Bench, scaled } from './bench.ts';
import { type Cost, costOfNode } from './command.ts';
import { CountingRelay, type Traffic } from './counting-relay.ts';

const MAX_ROUNDS = 3;
/** Milliseconds that part the times of two records. */
const PAUSE_MS = 2;

/** The rows' names of the commands that take turns. */
const COMMANDS = {
  local: 'audit verify of a folder',
  remote: 'audit verify --admin',
  backup: 'first fleet backup',
} as const;
type Command = keyof typeof COMMANDS;

/** What one run of the installed command costs. */
type Dstack = (...args: readonly string[]) => Promise<Cost & Traffic>;

interface Site {
  readonly dstack: Dstack;
  /** The options that name the replica. */
  readonly admin: readonly string[];
  /** The replica's own folder of its log, and the fleet's copy. */
  readonly folder: string;
  readonly copy: string;
}

interface Costs {
  readonly cpu: Rounds<Command>;
  /** The most of any round. */
  readonly connections: Readonly<Record<Command, number>>;
}

export async function bench(inputs: Bench): Promise<void> {
  const directory = join(inputs.directory, 'fleet');
  const script = join(inputs.installed, 'bin/dstack.mjs');
  await withOneReplica(directory, script, async (replica) => {
    const { machine, keys } = replica;
    const fleet = readFleetFile(join(directory, 'fleet.toml'));
    const env = { DSTACK_KMS_ADMIN_TOKEN: tokenOf(fleet, machine).text };
    // The relay takes the admin port that fleet.toml names, and the replica listens behind it.
    const [address, ownPort] = [String(machine.admin), await sparePort()];
    const relay = new CountingRelay(ownPort);
    await relay.listen(portOf(address));
    const site: Site = {
      dstack: (...args) => relay.during(() => costOfNode([script, ...args], directory, { env })),
      admin: ['--admin', address, '--root-ca', caFile(fleet, 0)],
      folder: join(keys, 'audit'),
      copy: logFolder(fleet, machine.name),
    };
    const behindRelay = { ...replica, machine: { ...machine, admin: `https://localhost:${ownPort}` } };
    for (const row of await rowsOf(inputs, behindRelay, site).finally(() => relay.close())) print(row);
  });
}

async function rowsOf(inputs: Bench, { host, machine, keys }: OneReplica, site: Site): Promise<Result[]> {
  const { draws } = inputs;
  const hundredth = scaled(inputs, draws.between(1_000, 1_100));
  const releases = Array.from({ length: draws.between(300, 1_000) }, () => tokenRelease((size) => draws.bytes(size)));
  await addRecords(keys, releases, 10 * hundredth);
  await host.boot(machine);
  const short = await costsOf(inputs, site);
  await host.stop(machine.name);

  await addRecords(keys, releases, 89 * hundredth);
  await delay(PAUSE_MS);
  const since = new Date().toISOString();
  await addRecords(keys, releases, hundredth);
  await host.boot(machine);
  const long = await costsOf(inputs, site);
  return [
    ...fetchRows(long, 100 * hundredth),
    ...(await exportRows(site, since, hundredth)),
    ...(Object.keys(COMMANDS) as Command[]).map((name) => ({
      name: `${COMMANDS[name]}, ten times the records`,
      value: long.cpu.median(name) / short.cpu.median(name),
      atMost: 10,
      detail: msOf(long.cpu.median(name), short.cpu.median(name)),
    })),
  ];
}

async function costsOf({ schedule }: Bench, { dstack, admin, folder, copy }: Site): Promise<Costs> {
  const connections = { local: 0, remote: 0, backup: 0 };
  const run = async (name: Command, ...args: readonly string[]): Promise<number> => {
    const cost = await dstack(...args);
    connections[name] = Math.max(connections[name], cost.connections);
    return cost.cpuMs;
  };
  const sides = {
    local: () => run('local', 'audit', 'verify', folder),
    remote: () => run('remote', 'audit', 'verify', ...admin),
    backup() {
      rmSync(copy, { recursive: true, force: true });
      return run('backup', 'fleet', 'backup');
    },
  };
  // Each command is a new process, so no round warms the next.
  return { cpu: await inRounds(sides, { warmUp: 0, rounds: Math.min(schedule.rounds, MAX_ROUNDS) }), connections };
}

function fetchRows({ cpu, connections }: Costs, records: number): Result[] {
  const beside = (name: Command): Pick<Result, 'value' | 'detail'> => ({
    value: cpu.ratio(name, 'local'),
    detail: `${msOf(cpu.median(name), cpu.median('local'))}, ${records} records`,
  });
  const counted = (name: Command): Pick<Result, 'name' | 'value' | 'detail'> => ({
    name: `${COMMANDS[name]}, connections`,
    value: connections[name],
    detail: 'to the admin port',
  });
  return [
    { name: `${COMMANDS.remote} : of a folder`, ...beside('remote'), atMost: 2.5 },
    { ...counted('remote'), atMost: 1 },
    // A backup also asks for the replica's state, saves its roots, and summarizes the log.
    { name: `${COMMANDS.backup} : ${COMMANDS.local}`, ...beside('backup'), atMost: null },
    { ...counted('backup'), atMost: null },
  ];
}

/** @throws Error unless both sources give exactly the last hundredth */
async function exportRows({ dstack, admin, folder }: Site, since: string, hundredth: number): Promise<Result[]> {
  // With --until, all of the log is read and verified, and nothing is printed.
  const exported = async (source: readonly string[]): Promise<readonly [Cost & Traffic, Cost & Traffic]> => {
    const last = await dstack('audit', 'export', ...source, '--since', since);
    const tokens = last.stdout.split('"release":"IssueJwtSvid"').length - 1;
    if (tokens !== hundredth) throw new Error(`audit export --since has printed ${tokens} of ${hundredth} tokens`);
    return [last, await dstack('audit', 'export', ...source, '--until', '2000-01-01')];
  };
  const [[last, whole], [lastOfFolder, wholeFolder]] = [await exported(admin), await exported([folder])];
  return [
    {
      name: 'audit export --since, bytes of a hundredth : of all',
      value: last.bytes / whole.bytes,
      atMost: 0.2,
      detail: `${(last.bytes / 1e6).toFixed(1)} : ${(whole.bytes / 1e6).toFixed(1)} MB`,
    },
    {
      name: 'audit export --since of a folder : without it',
      value: lastOfFolder.cpuMs / wholeFolder.cpuMs,
      atMost: null,
      detail: msOf(lastOfFolder.cpuMs, wholeFolder.cpuMs),
    },
  ];
}

const msOf = (one: number, other: number): string => `${one.toFixed(0)} : ${other.toFixed(0)} ms of the command's CPU`;
