import type { Chain } from './chain.js';
import { blockNumbers, verifyContract } from './kms-contract.js';
import { endingPins } from './pin-problems.js';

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
    const trials = await Promise.allSettled(chain.quorum.endpoints.map((one) => round.ballotOf(one, verifyContract)));
    return {
      summary: `DstackKms ${answer.hasEpochs ? 'with' : 'without'} epochs; ${blockNumbers(voters[0].view)}`,
      warnings: [
        ...trials.flatMap((trial) =>
          trial.status === 'rejected' ? [`no vote from ${(trial.reason as Error).message}`] : [],
        ),
        ...endingPins(chain.config, Date.now()).map(({ detail }) => detail),
      ],
    };
  });
}
