// The computed table of docs/performance.md, from the measured costs.
import type { Costs } from './large-fleet.ts';
import { printHead, printRow } from './table.ts';

/** CPU for each second: the chart requests half a core for a replica. */
const BUDGET_MS = 500;
/** `core.audit.peers` takes 16. */
const MAX_REPLICAS = 17;
/** Seconds between an agent's reads of the bundle, while its token is wanted all the time. */
const POLL_SECONDS = 15;
const DAY = 86_400;
const FLEETS = [100_000, 1_000_000].flatMap((machines) => [300, 3_600].map((lifetime) => ({ machines, lifetime })));

/** @param idleMsPerPeer an idle replica's CPU for each second, as if all of it grew with the number of its peers */
export function extrapolate({ boot, token, bundle }: Costs, idleMsPerPeer: number): void {
  const usableMs = BUDGET_MS - (MAX_REPLICAS - 1) * idleMsPerPeer;
  const row = (name: string, digits: number, value: (tokens: number, machines: number) => number): void =>
    printRow(
      name,
      FLEETS.map(({ machines, lifetime }) => value(machines / (lifetime / 2), machines).toFixed(digits)),
    );

  printHead(
    'computed for this many machines',
    FLEETS.map(({ machines }) => String(machines)),
  );
  printRow(
    'lifetime of a token, s',
    FLEETS.map(({ lifetime }) => lifetime),
  );
  row('tokens a second', 0, (tokens) => tokens);
  row(`usable ms a second of one of ${MAX_REPLICAS} replicas`, 0, () => usableMs);
  for (const [name, polls] of [
    ['kept tokens', 0],
    ['token files', 1 / POLL_SECONDS],
  ] as const) {
    const ms = (of: 'replicasMs' | 'balancerMs', tokens: number, machines: number): number =>
      tokens * token[of] + machines * polls * bundle[of];
    row(`${name}: replicas, with one spare`, 0, (...load) => Math.ceil(ms('replicasMs', ...load) / usableMs) + 1);
    row(
      `${name}: machines that ${MAX_REPLICAS} replicas serve`,
      0,
      (tokens, machines) => (machines * (MAX_REPLICAS - 1) * usableMs) / ms('replicasMs', tokens, machines),
    );
    row(`${name}: cores of HAProxy`, 2, (...load) => ms('balancerMs', ...load) / 1000);
  }
  // Reads of the bundle share one request a second for each replica.
  row('requests a second to the policy service', 0, (tokens) => tokens * token.policyRequests);
  row('cores of the policy service', 2, (tokens) => (tokens * token.policyMs) / 1000);
  row('log of all replicas, GB a day', 1, (tokens) => (tokens * token.logBytes * DAY) / 1e9);
  row('minutes of one core for all boots', 0, (_, machines) => (machines * boot.replicasMs) / 60_000);
}
