import { messageChain } from '../../errors/base.js';
import { PolicyError } from '../../errors/policy-error.js';
import { currentRootEpoch, type PublicRoots } from '../../kms/keyring.js';
import { SYSTEM_TIMING, type Timing } from '../timing.js';
import type { AppAuthorizer } from '../../kms/app-authorizer.js';
import type { Log } from '../../log/log.js';

/** Milliseconds between two attempts (spec/epochs.md section 6.1). */
const PAUSE_MS = 10_000;

export interface Waiting {
  readonly signal: AbortSignal;
  readonly timing?: Timing | undefined;
}

/**
 * The epoch to serve, of `roots`. Asks the policy until it answers, or `signal` aborts.
 * @throws PolicyError EPOCH_NOT_HELD; AbortError
 */
export async function awaitRootEpoch(
  {
    policy,
    log,
  }: {
    readonly policy: { readonly authorizer: AppAuthorizer; readonly forAnybody?: AppAuthorizer };
    readonly log: Log;
  },
  roots: readonly PublicRoots[],
  { signal, timing = SYSTEM_TIMING }: Waiting,
): Promise<number> {
  for (let isFirst = true; ; isFirst = false, await timing.sleep(PAUSE_MS, signal)) {
    try {
      // Polling stays within the allowance of a chain's endpoints. What decides is a fresh answer.
      if (!isFirst) await policy.forAnybody?.currentRoot?.();
      const epoch = await currentRootEpoch(policy.authorizer, roots);
      signal.throwIfAborted();
      return epoch;
    } catch (error) {
      if (!(error instanceof PolicyError) || error.code === 'EPOCH_NOT_HELD') throw error;
      log.warn(
        { error: messageChain(error) },
        `cannot ask the policy which root is current; next attempt in ${PAUSE_MS / 1000} s`,
      );
    }
  }
}
