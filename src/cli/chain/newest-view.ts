// A command reads many values and events that must fit together, so it needs one block (spec/chain.md section 2.6).
import { settledSoon } from '../../lib/async/settled-soon.ts';
import { Block, type View } from '../../kms/policy/chain/block.ts';
import type { Chain } from '../../kms/policy/chain/chain.ts';
import type { Endpoint } from '../../kms/policy/chain/endpoint.ts';
import { ChainOutage, Quorum } from '../../kms/policy/chain/quorum.ts';
import { headerAt } from '../../kms/policy/chain/voter.ts';
import type { Header } from '../../kms/policy/chain/votes.ts';

interface Report {
  readonly endpoint: Endpoint;
  readonly head: Header;
  readonly tagged: Header;
}

/** Names each endpoint that knows blocks after the view, which the others may be hiding. */
export type FindNewer = () => Promise<readonly string[]>;

/**
 * Runs `read` on the newest block, on which a quorum agrees. Only there does the absence of an entry mean anything.
 * @throws PolicyError BACKEND_CHAIN_UNAVAILABLE, and what `read` throws
 */
export function atNewestBlock<T>(chain: Chain, read: (view: View, findNewer: FindNewer) => Promise<T>): Promise<T> {
  return chain.retrying(async () => {
    const { config, voters } = chain;
    const asked = await settledSoon(
      voters.map(async (voter): Promise<Report> => ({ endpoint: voter.endpoint, ...(await voter.findHeaders()) })),
      config.quorum,
      config.timeoutMs,
    );
    const reports = asked.flatMap((one) => (one?.status === 'fulfilled' ? [one.value] : []));
    const failures = asked.flatMap((one) => (one?.status === 'rejected' ? [(one.reason as Error).message] : []));
    const view = await newestView(chain, reports, failures);
    return read(view, () => newerThan(view.head.header, reports));
  });
}

/** An endpoint counts only if its chain has that block too. */
async function newerThan({ number, hash }: Header, reports: readonly Report[]): Promise<readonly string[]> {
  const ahead = reports.filter(({ head }) => head.number > number);
  const findings = ahead.map(async ({ endpoint, head }) => {
    const [own] = await Promise.allSettled([headerAt(endpoint, number)]);
    if (own.status === 'rejected' || own.value.hash !== hash) return [];
    return [`${endpoint.origin} is at block ${head.number}, but a quorum only at block ${number}`];
  });
  return (await Promise.all(findings)).flat();
}

async function newestView(chain: Chain, reports: readonly Report[], failures: readonly string[]): Promise<View> {
  const { config, quorum, now } = chain;
  const header = await newestHeader(reports, config.quorum);
  if (header === null) throw quorum.missed('the newest block', [...laggards(reports), ...failures]);

  const tags = descending(reports.map(({ tagged }) => tagged.number));
  const number = Math.max(0, Math.min(header.number, tags[config.quorum - 1] ?? 0) - config.confirmations);
  const head = new Block(header, quorum, now);
  if (number === header.number) return { config, head, confirmed: head };
  return { config, head, confirmed: new Block(await agreedHeader(reports, number, config.quorum), quorum, now) };
}

/**
 * The highest head that enough endpoints have, or get in a moment. One that knows a later block has no vote on an earlier
 * one. So an endpoint that is stuck cannot choose the block, and one that invents a block loses only its own vote.
 */
async function newestHeader(reports: readonly Report[], needed: number): Promise<Header | null> {
  for (const number of new Set(descending(reports.map(({ head }) => head.number)))) {
    const voters = reports.filter(({ head }) => head.number <= number);
    if (voters.length < needed) break;
    try {
      return await agreedHeader(voters, number, needed);
    } catch (error) {
      if (!(error instanceof ChainOutage)) throw error;
    }
  }
  return null;
}

function agreedHeader(reports: readonly Report[], number: number, needed: number): Promise<Header> {
  const known = new Map(reports.map(({ endpoint, head, tagged }) => [endpoint, [head, tagged]]));
  return new Quorum([...known.keys()], needed).agreed(
    `block ${number}`,
    async (endpoint, isAwaited) =>
      known.get(endpoint)?.find((header) => header.number === number) ?? headerAt(endpoint, number, isAwaited),
  );
}

/** Says how each endpoint differs from the one with the highest head. */
function laggards(reports: readonly Report[]): readonly string[] {
  const [first, ...others] = reports.toSorted((a, b) => b.head.number - a.head.number);
  if (first === undefined) return [];
  const leader = `${first.endpoint.origin} at block ${first.head.number}`;
  return others
    .filter(({ head }) => JSON.stringify(head) !== JSON.stringify(first.head))
    .map(({ endpoint: { origin }, head: { number } }) =>
      number < first.head.number
        ? `${origin} is at block ${number}, behind ${leader}`
        : `${origin} differs from ${leader}`,
    );
}

function descending(numbers: readonly number[]): readonly number[] {
  return numbers.toSorted((a, b) => b - a);
}
