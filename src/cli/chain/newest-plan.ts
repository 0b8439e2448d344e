import type { ChainConfig } from '../../kms/config/chain-config.ts';
import { Chain } from '../../kms/policy/chain/chain.ts';
import { atNewestBlock } from './newest-view.ts';
import { Plan, usingChain } from './plan.ts';
import { withEventReader } from './progress.ts';

/** Milliseconds for which one request waits out a rate limit. A command has more time than a caller of the KMS. */
export const RATE_LIMIT_MS = 60_000;

/** Runs `work` with an empty plan at the newest block. It may run again. @throws CommandError UNAVAILABLE */
export function withPlan<T>(config: ChainConfig, work: (plan: Plan) => Promise<T>): Promise<T> {
  return usingChain(new Chain(config, { environment: process.env, waitMs: RATE_LIMIT_MS }), (chain) =>
    withEventReader(chain, (events) =>
      atNewestBlock(chain, async (view, findNewer) => {
        const plan = new Plan(view, chain.quorum, events, undefined);
        plan.newer = await findNewer();
        return work(plan);
      }),
    ),
  );
}
