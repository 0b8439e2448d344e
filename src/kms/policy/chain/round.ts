import { PolicyError } from '../../../lib/errors/policy-error.ts';
import type { View } from './block.ts';
import type { Endpoint } from './endpoint.ts';
import { ChainOutage, type Quorum } from './quorum.ts';
import { SharedResults } from './shared-results.ts';
import { NoVote } from './votes.ts';

/** What each endpoint is asked, at its own blocks. */
export interface Question<T> {
  /** Names the question where no quorum is reached. */
  readonly subject: string;
  /** A PolicyError other than an outage is an answer too, and its code is the vote. */
  readonly read: (view: View) => Promise<T>;
  /** The part of an answer on which endpoints must agree; by default all of it. */
  readonly voteOf?: (answer: T) => unknown;
}

export interface Agreement<T> {
  /** That of the voter with the newest head. Whatever lies outside the vote has only that voter's word. */
  readonly answer: T;
  /** A quorum, the oldest head first. */
  readonly voters: readonly [VotedAt, ...VotedAt[]];
}

export interface VotedAt {
  readonly origin: string;
  readonly view: View;
}

type Ballot<T> = VotedAt & ({ readonly answer: T } | { readonly refusal: PolicyError });

/**
 * The blocks that each endpoint had at one moment. The quorum agrees on answers and not on blocks, so that no endpoint
 * votes on a state that it knows to be old (spec/chain.md section 2.1).
 */
export class Round {
  /** By endpoint. */
  readonly views: readonly Promise<View>[];
  /** For agreements that many callers wait for. */
  readonly results: SharedResults;
  readonly #quorum: Quorum;

  constructor(quorum: Quorum, views: readonly Promise<View>[], now: () => number) {
    this.#quorum = quorum;
    this.views = views;
    this.results = new SharedResults(now);
    // Each question meets the failure again.
    for (const view of views) view.catch(() => undefined);
  }

  /** @throws PolicyError BACKEND_CHAIN_UNAVAILABLE, and a refusal on which a quorum agrees */
  async agreed<T>({ subject, read, voteOf = (answer) => answer }: Question<T>): Promise<Agreement<T>> {
    const camp = await this.#quorum.camp(
      subject,
      (endpoint) => this.ballotOf(endpoint, read),
      (ballot) => ('refusal' in ballot ? ballot.refusal.code : [voteOf(ballot.answer)]),
    );
    const voters = camp.toSorted((a, b) => a.view.head.header.number - b.view.head.header.number);
    const newest = voters.at(-1) as Ballot<T>;
    if ('refusal' in newest) throw newest.refusal;
    return { answer: newest.answer, voters: voters as [Ballot<T>, ...Ballot<T>[]] };
  }

  /** One endpoint's answer. @throws NoVote, with the origin in its message */
  async ballotOf<T>(endpoint: Endpoint, read: Question<T>['read']): Promise<Ballot<T>> {
    const { origin } = endpoint;
    const view = await (this.views[this.#quorum.endpoints.indexOf(endpoint)] as Promise<View>);
    try {
      return { origin, view, answer: await read(view) };
    } catch (error) {
      if (error instanceof ChainOutage) throw new NoVote(`${origin}: ${error.reason}`);
      if (error instanceof PolicyError) return { origin, view, refusal: error };
      throw error;
    }
  }
}

/** The newest block that every voter has confirmed. No single one of them can raise it. */
export function confirmedByAll({ voters }: Agreement<unknown>): number {
  return Math.min(...voters.map(({ view }) => view.confirmed.header.number));
}
