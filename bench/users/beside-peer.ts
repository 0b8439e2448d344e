// Gives our service and upstream's the same calls, and prints the ratios of their CPU.
import { resolve } from 'node:path';
import { print } from '../rpc/comparisons.ts';
import { cpuDuring, inRounds, type Rounds } from '../rpc/rounds.ts';
import { CALLERS } from '../sizing/load.ts';
import { type Programs, UPSTREAM } from '../sizing/services.ts';
import { type Bench, scaled } from './bench.ts';

export interface Pair<Service> {
  readonly ours: Service;
  /** null without `--peer`. */
  readonly theirs: Service | null;
}

/** One call, which the caller with that number makes. */
export type Call<Service> = (service: Service, caller: number) => Promise<unknown>;

export interface Row<Service> {
  readonly name: string;
  readonly services: Pair<Service>;
  readonly atMost: number | null;
  /** In each round. */
  readonly calls: number;
  /** The usual load unless given. */
  readonly callers?: number;
  /** Does the client's own work beforehand, such as making evidence. */
  readonly prepare: () => Call<Service> | Promise<Call<Service>>;
  /** Checks the signatures that one call cannot do without. */
  readonly signatures?: () => void;
}

/** A call that signatures alone take above its bound may cost this many times as much as they do. */
const NEAR_SIGNATURES = 1.3;

export async function startBoth<Service>(
  { servers, installed, peer }: Bench,
  start: (programs: Programs) => Promise<Service>,
): Promise<Pair<Service>> {
  const ours = await start({ isOurs: true, start: (name, file) => servers.dstack(installed, [name, '-c', file]) });
  if (peer === null) return { ours, theirs: null };
  const program: Programs['start'] = (name, file) => servers.program(resolve(peer, UPSTREAM[name]), ['-c', file]);
  return { ours, theirs: await start({ isOurs: false, start: program }) };
}

/** All rows take turns, so each is measured in a process that has served the others. A row's name gives our CPU for a call. */
export async function besidePeer<Service extends { readonly pid: number }>(
  bench: Bench,
  rows: readonly Row<Service>[],
): Promise<Rounds<string>> {
  const rounds = await inRounds(Object.fromEntries(rows.flatMap((row) => sidesOf(bench, row))), bench.schedule);
  for (const row of rows) report(row, rounds);
  return rounds;
}

function sidesOf<Service extends { readonly pid: number }>(
  bench: Bench,
  { name, services: { ours, theirs }, calls, callers = CALLERS[0], prepare, signatures }: Row<Service>,
): (readonly [string, () => Promise<number>])[] {
  const count = scaled(bench, calls);
  /** The calls that one side has had in this round, and the other has not. */
  let waiting: Call<Service>[] | null = null;
  const side = (service: Service) => async (): Promise<number> => {
    const batch = waiting ?? [];
    while (batch.length < count) batch.push(await prepare());
    waiting = waiting === null && theirs !== null ? batch : null;
    const next = batch.values();
    const keepCalling = async (_: unknown, caller: number): Promise<void> => {
      for (const call of next) await call(service, caller);
    };
    return (await cpuDuring([service.pid], () => Promise.all(Array.from({ length: callers }, keepCalling)))) / count;
  };
  return [
    ...(signatures === undefined
      ? []
      : [[`${name}, signatures`, () => cpuOfEach(scaled(bench, 40), signatures)] as const]),
    [name, side(ours)],
    ...(theirs === null ? [] : [[`${name}, peer`, side(theirs)] as const]),
  ];
}

/** Milliseconds of this process's CPU for one of `count` runs. */
export async function cpuOfEach(count: number, work: () => unknown): Promise<number> {
  const before = process.cpuUsage();
  for (let done = 0; done < count; done++) await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000 / count;
}

function report<Service>(
  { name, services, atMost, signatures }: Row<Service>,
  { median, ratio }: Rounds<string>,
): void {
  const [peer, floor] = [`${name}, peer`, `${name}, signatures`];
  if (services.theirs === null)
    return print({ name, value: median(name), atMost: null, digits: 3, detail: 'ms; not compared' });
  const detail = `${median(name).toFixed(3)} : ${median(peer).toFixed(3)} ms`;
  const least = signatures === undefined ? 0 : ratio(floor, peer);
  const isReachable = atMost === null || least <= atMost;
  const ofSignatures = signatures === undefined ? '' : `; signatures alone ${least.toFixed(2)}`;
  const value = ratio(name, peer);
  print({ name: `${name} : upstream's`, value, atMost: isReachable ? atMost : null, detail: detail + ofSignatures });
  if (!isReachable)
    print({ name: `${name} : its signatures`, value: ratio(name, floor), atMost: NEAR_SIGNATURES, detail: '' });
}

/** Prints how much more the row `large` costs than `small`, whose input is a tenth of its own. */
export function printGrowth({ ratio }: Rounds<string>, large: string, small: string): void {
  print({ name: `${large} : a tenth`, value: ratio(large, small), atMost: 10, detail: '' });
}
