// `npm run bench -- --traffic`: one agent and one KMS under all their frequent calls, beside those of another checkout.
import { execFileSync } from 'node:child_process';
import { realpathSync } from 'node:fs';
import { join } from 'node:path';
import { installedPackage } from '../installed-package.ts';
import { type LeanSite, leanSite } from '../lean-kms.ts';
import { median, percentile } from '../median.ts';
import { startRelay } from '../policy-relay.ts';
import { MAX_CONNECT_COST, MAX_MIB, print } from '../rpc/comparisons.ts';
import { GET_KEY_PATH, handshakeLoad, HTTP2, keptAliveLoad, PRPC } from '../rpc/loads.ts';
import type { Load, Result } from '../rpc/rounds.ts';
import { CHECKOUT, type Kms, type Server, Servers } from '../rpc/servers.ts';
import { grpcLoad, jsonLoad, newNamesLoad, requireH2load } from './h2load.ts';
import { mixedRounds, type Turn } from './mixed-rounds.ts';

interface Call<S> {
  readonly name: string;
  readonly load: (server: S) => Load;
  /** A server that answers this call with a constant. */
  readonly bare?: { readonly name: string; readonly server: S; readonly atMost: number };
}

const NO_DEARER = 1.1;

function agentCalls(bareConnect: Server): Call<Server>[] {
  const prpc =
    (method: keyof typeof PRPC, json: string = PRPC[method]) =>
    ({ socket }: Server): Load =>
      jsonLoad(socket, method, json);
  const [headers, message] = HTTP2.grpc;
  return [
    { name: 'GetKey, same name', load: prpc('GetKey') },
    { name: 'Sign secp256k1', load: prpc('Sign') },
    { name: 'Info', load: prpc('Info') },
    { name: 'Version', load: prpc('Version') },
    { name: 'GetQuote', load: prpc('GetQuote') },
    { name: 'GetTlsKey', load: prpc('GetTlsKey', '{"subject":"a","usage_server_auth":true}') },
    { name: 'GetTlsKey with evidence', load: prpc('GetTlsKey') },
    { name: 'GetKey, new names', load: ({ socket }) => newNamesLoad(socket) },
    {
      name: 'gRPC GetKey',
      load: ({ socket }) => grpcLoad(socket, headers, GET_KEY_PATH, message),
      bare: { name: 'bare Connect', server: bareConnect, atMost: MAX_CONNECT_COST },
    },
  ];
}

/** h2load cannot present a client certificate, so these clients run in Node. */
const KMS_CALLS: readonly Call<Kms>[] = [
  { name: 'KMS GetAppKey, kept alive', load: ({ url, client }) => keptAliveLoad(url, client) },
  { name: 'KMS GetAppKey, new connection', load: ({ url, client }) => handshakeLoad(url, client) },
];

/**
 * Prints the figures. A missed bound sets the exit code.
 * @param against a built checkout; this one itself shows the noise
 * @param seconds of measured load for each call and server
 */
export async function benchTraffic(directory: string, against: string | null, seconds: number): Promise<void> {
  requireH2load();
  const checkouts = [CHECKOUT, ...(against === null ? [] : [against])];
  const packages = await Promise.all(checkouts.map((checkout) => installedPackage(checkout, directory)));
  const itself = against !== null && realpathSync(against) === realpathSync(CHECKOUT);
  const servers = new Servers(directory);
  process.stdout.write(
    `Server CPU per call${against === null ? ' in ms' : `, this checkout : ${itself ? 'itself' : against}`}. ` +
      'Services run as from the npm package. Medians of the rounds; in brackets the middle half of the rounds.\n',
  );
  try {
    const agents = await Promise.all(packages.map((folder) => servers.agent(folder)));
    await measure('agent', agents, agentCalls(await servers.bareConnect()), seconds);
    servers.stop();
    const kmss = await Promise.all(packages.map((folder) => servers.kms(folder)));
    await measure('KMS', kmss, KMS_CALLS, seconds);
  } finally {
    servers.stop();
  }
}

/** `npm run bench -- --lean`. Each checkout builds its own lean KMS. */
export async function benchLeanKms(directory: string, against: string | null, seconds: number): Promise<void> {
  const write = "(await import('./scripts/installed-folder.mjs')).writeInstalledFolder(process.argv[1], 'kms-lean')";
  const servers = new Servers(directory);
  const site = await leanSite(directory, servers);
  try {
    const kmss: Kms[] = [];
    for (const cwd of [CHECKOUT, ...(against === null ? [] : [against])]) {
      const folder = join(directory, `lean-${kmss.length}`);
      execFileSync(process.execPath, ['--input-type=module', '-e', write, folder], { cwd });
      kmss.push(await site.startKms(folder));
    }
    await measure('KMS', kmss, KMS_CALLS, seconds);
    if (against === null) await measureWithoutIds(site, join(directory, 'lean-0'), seconds);
  } finally {
    servers.stop();
    await site.stop();
  }
}

/** Compares two fresh KMSs of one build. Each asks its policy through a relay, and that of the first drops the ids. */
async function measureWithoutIds(site: LeanSite, folder: string, seconds: number): Promise<void> {
  const kmss: Kms[] = [];
  for (const ids of ['drop', 'keep'] as const) {
    const port = await startRelay(site.policyAddress, ['127.0.0.1'], ids);
    kmss.push(await site.startKms(folder, undefined, `127.0.0.1:${port}`));
  }
  const rows = KMS_CALLS.map(({ load }) => kmss.map((kms) => ({ pid: kms.pid, load: load(kms) })));
  const turns = await mixedRounds(rows, seconds);
  for (const [at, { name }] of KMS_CALLS.entries()) {
    const [withoutIds = [], withIds = []] = turns[at] ?? [];
    print(ratio(`${name}, no request ids : ids`, withoutIds, withIds, null));
  }
}

/** @param servers ours, then that of the other checkout if there is one */
async function measure<S extends { readonly pid: number }>(
  service: keyof typeof MAX_MIB,
  servers: readonly S[],
  calls: readonly Call<S>[],
  seconds: number,
): Promise<void> {
  const rows = calls.map(({ load, bare }) =>
    [...servers, ...(bare ? [bare.server] : [])].map((server) => ({ pid: server.pid, load: load(server) })),
  );
  const turns = await mixedRounds(rows, seconds);
  for (const [at, { name, bare }] of calls.entries()) {
    const [ours = [], ...others] = turns[at] ?? [];
    // A call with a bare server has its bound there.
    print(servers.length === 1 ? alone(name, ours) : ratio(name, ours, others[0] ?? [], bare ? null : NO_DEARER));
    if (bare) print(ratio(`${name} : ${bare.name}`, ours, others.at(-1) ?? [], bare.atMost));
  }
  const [ours = [], other] = servers.map((_, side) => turns.flatMap((row) => row[side] ?? []).map(({ mib }) => mib));
  const mib = (samples: readonly number[], of: number): string => percentile(samples, of).toFixed(0);
  print({
    name: `MiB under load, ${service}, highest`,
    value: Math.max(...ours),
    atMost: MAX_MIB[service],
    detail: `median ${mib(ours, 50)}${other ? `; the other: median ${mib(other, 50)}` : ''}`,
  });
  if (other)
    print({
      name: `highest memory, ${service}`,
      value: Math.max(...ours) / Math.max(...other),
      atMost: NO_DEARER,
      detail: `${mib(ours, 100)} : ${mib(other, 100)} MiB`,
    });
}

function alone(name: string, turns: readonly Turn[]): Result {
  const times = turns.map(({ ms }) => ms);
  const detail = `${middleHalf(times, 3)}  ${typical(turns, 'perSecond', 0)} calls/s`;
  return { name, value: median(times), atMost: null, detail, digits: 3 };
}

function ratio(name: string, ours: readonly Turn[], other: readonly Turn[], atMost: number | null): Result {
  const ratios = ours.map(({ ms }, round) => ms / (other[round]?.ms ?? Number.NaN));
  const both = (of: keyof Turn, digits: number): string =>
    `${typical(ours, of, digits)} : ${typical(other, of, digits)}`;
  const detail = `${middleHalf(ratios, 2)}  ${both('ms', 3)} ms  ${both('perSecond', 0)} calls/s`;
  return { name, value: median(ratios), atMost, detail };
}

function typical(turns: readonly Turn[], of: keyof Turn, digits: number): string {
  const values = turns.map((turn) => turn[of]);
  return median(values).toFixed(digits);
}

function middleHalf(values: readonly number[], digits: number): string {
  return `(${percentile(values, 25).toFixed(digits)} to ${percentile(values, 75).toFixed(digits)})`;
}
