import { settledSoon } from '../../../lib/async/settled-soon.ts';
import type { Chain } from './chain.ts';
import { blockNumbers, verifyContract } from './kms-contract.ts';
import { endingPins } from './pin-problems.ts';

export interface ChainReview {
  readonly summary: string;
  /** About endpoints that have no vote or will lose it, which the quorum hides until another one fails. */
  readonly warnings: readonly string[];
}

/** Tries the contract, and each endpoint by itself. @throws PolicyError BACKEND_CHAIN_UNAVAILABLE */
export function reviewChain(chain: Chain): Promise<ChainReview> {
  return chain.with(async (round) => {
    const { answer, voters } = await round.agreed({
      subject: 'the contract',
      read: verifyContract,
      voteOf: ({ hasEpochs }) => hasEpochs,
    });
    const { endpoints } = chain.quorum;
    const { quorum, timeoutMs } = chain.config;
    const ballots = endpoints.map((one) => round.ballotOf(one, verifyContract));
    // An endpoint that is silent fails by itself within one timeout, and with a better reason.
    const trials = await settledSoon(ballots, quorum, timeoutMs * 1.2);
    return {
      summary: `DstackKms ${answer.hasEpochs ? 'with' : 'without'} epochs; ${blockNumbers(voters[0].view)}`,
      warnings: [
        ...trials.flatMap((trial, index) => {
          if (trial === null)
            return [`no vote from ${endpoints[index]?.origin}: it is too slow, or limits the request rate`];
          return trial.status === 'rejected' ? [`no vote from ${(trial.reason as Error).message}`] : [];
        }),
        ...endingPins(chain.config, Date.now()).map(({ detail }) => detail),
      ],
    };
  });
}
