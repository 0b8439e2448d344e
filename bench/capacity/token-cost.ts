// A token must cost the fleet the same, however many applications and replicas it has.
import { median, percentile } from '../median.ts';
import { print } from '../rpc/comparisons.ts';
import type { Deployment } from './deployment.ts';
import type { Machines } from './machine.ts';
import { printHead, printRow, USAGE_HEAD, usageCells } from './table.ts';
import { callAll, CALLERS_PER_REPLICA, startMeter, type Usage, usageBy } from './usage.ts';

const AT_MOST = 1.2;
const WARM_UP_ROUNDS = 4;
const ROUNDS = 8;

interface Case {
  readonly name: string;
  readonly deployment: Deployment;
  readonly machines: Machines;
  readonly rounds: Usage[];
}

/**
 * Code gets faster for thousands of calls, so the replicas that are compared get equally many in every round.
 * No machine calls a deployment twice, since a replica remembers the last platforms that it has verified.
 * @param tokens for each replica, case and round
 */
export async function benchTokenCost(
  [one, three, six]: readonly [Deployment, Deployment, Deployment],
  { distinct, alike }: Readonly<Record<'distinct' | 'alike', Machines>>,
  tokens: number,
): Promise<void> {
  const cases: readonly [Case, Case, Case, Case] = [
    { name: '3 replicas, distinct applications', deployment: three, machines: distinct, rounds: [] },
    { name: '3 replicas, one application', deployment: three, machines: alike, rounds: [] },
    { name: '6 replicas, distinct applications', deployment: six, machines: distinct, rounds: [] },
    { name: '1 replica, distinct applications', deployment: one, machines: distinct, rounds: [] },
  ];
  const turns = [[cases[0]], [cases[1]], [cases[2], cases[3]]];
  for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++)
    for (const together of round % 2 === 0 ? turns : turns.toReversed()) await turn(together, round, tokens);
  printHead('a token, with its read of the bundle', [...USAGE_HEAD, 'a second']);
  for (const { name, rounds } of cases) {
    const typical = usageBy((figure) => median(rounds.map((usage) => usage[figure])));
    printRow(name, [...usageCells(typical), Math.round(1000 / typical.elapsedMs)]);
  }
  printRatio('token on 3 replicas, distinct applications : one', cases[0], cases[1]);
  printRatio('token for distinct applications, 6 replicas : 1', cases[2], cases[3]);
}

/**
 * Fleets of different sizes share a turn, so that every replica has the same rate. On its own, one replica would get
 * the cores that six must share, and spread its background work over six times as many tokens.
 */
async function turn(cases: readonly Case[], round: number, tokens: number): Promise<void> {
  const oneForEachReplica = (step: number) =>
    cases.flatMap(({ deployment: { replicas, balancer }, machines }) =>
      replicas.map((_, at) => ({ port: balancer.port, machine: machines(step * replicas.length + at) })),
    );
  const calls = Array.from({ length: tokens }, (_, at) => oneForEachReplica(round * tokens + at)).flat();
  const meters = await Promise.all(cases.map(async (each) => ({ ...each, read: await startMeter(each.deployment) })));
  await callAll(calls, (CALLERS_PER_REPLICA * calls.length) / tokens, async ({ machine, port }) =>
    machine.issueToken(port, await machine.read(port, 'GetIdentityBundle')),
  );
  if (round < WARM_UP_ROUNDS) return;
  for (const { deployment, rounds, read } of meters) rounds.push(await read(tokens * deployment.replicas.length));
}

function printRatio(name: string, a: Case, b: Case): void {
  const ratios = a.rounds.map(({ replicasMs }, round) => replicasMs / (b.rounds[round]?.replicasMs ?? Number.NaN));
  const middle = [25, 75].map((part) => percentile(ratios, part).toFixed(2)).join(' to ');
  print({ name, value: median(ratios), atMost: AT_MOST, detail: `middle half of the rounds: ${middle}` });
}
