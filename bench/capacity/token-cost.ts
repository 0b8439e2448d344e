// A token must cost the fleet the same, however many applications and replicas it has.
import { median, percentile } from '../median.js';
import { print } from '../rpc/comparisons.js';
import type { Deployment } from './deployment.js';
import type { Machines } from './machine.js';
import { printHead, printRow, USAGE_HEAD, usageCells } from './table.js';
import { callAll, CALLERS_PER_REPLICA, type Usage, usageBy, usageOf } from './usage.js';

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
  for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++)
    for (const each of round % 2 === 0 ? cases : cases.toReversed()) {
      const usage = await turn(each, round, tokens);
      if (round >= WARM_UP_ROUNDS) each.rounds.push(usage);
    }
  printHead('a token, with its read of the bundle', [...USAGE_HEAD, 'a second']);
  for (const { name, rounds } of cases) {
    const typical = usageBy((figure) => median(rounds.map((usage) => usage[figure])));
    printRow(name, [...usageCells(typical), Math.round(1000 / typical.elapsedMs)]);
  }
  printRatio('token on 3 replicas, distinct applications : one', cases[0], cases[1]);
  printRatio('token for distinct applications, 6 replicas : 1', cases[2], cases[3]);
}

function turn({ deployment, machines }: Case, round: number, tokens: number): Promise<Usage> {
  const [size, { port }] = [deployment.replicas.length, deployment.balancer];
  const count = tokens * size;
  const callers = Array.from({ length: count }, (_, at) => machines(round * count + at));
  return usageOf(deployment, count, () =>
    callAll(callers, CALLERS_PER_REPLICA * size, async (machine) =>
      machine.issueToken(port, await machine.read(port, 'GetIdentityBundle')),
    ),
  );
}

function printRatio(name: string, a: Case, b: Case): void {
  const ratios = a.rounds.map(({ replicasMs }, round) => replicasMs / (b.rounds[round]?.replicasMs ?? Number.NaN));
  const middle = [25, 75].map((part) => percentile(ratios, part).toFixed(2)).join(' to ');
  print({ name, value: median(ratios), atMost: AT_MOST, detail: `middle half of the rounds: ${middle}` });
}
