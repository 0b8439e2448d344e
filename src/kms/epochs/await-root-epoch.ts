import { messageChain } from '../../lib/errors/base.js';
import { PolicyError } from '../../lib/errors/policy-error.js';
import type { ServedEpochs } from './served-epochs.js';
import { currentRootEpoch, hashesOf, type PublicRoots } from '../keyring.js';
import type { Readiness } from '../readiness/readiness.js';
import { SYSTEM_TIMING, type Timing } from '../../lib/async/timing.js';
import type { AppAuthorizer } from '../app-authorizer.js';
import type { Log } from '../../lib/log/log.js';

/** Milliseconds between two attempts (notes/epochs.md section 6.1). */
const PAUSE_MS = 10_000;

export interface Waiting {
  readonly signal: AbortSignal;
  readonly timing?: Timing | undefined;
}

interface StartServices {
  readonly policy: { readonly authorizer: AppAuthorizer; readonly forAnybody?: AppAuthorizer };
  readonly served: ServedEpochs;
  readonly readiness: Readiness;
  readonly log: Log;
}

/**
 * The epoch to start with, of `roots`: never an earlier one than was served. Nothing is released under it unless the
 * policy names it. Without a record of a rotation, this asks the policy until it answers, or `signal` aborts.
 * @throws PolicyError EPOCH_NOT_HELD; AbortError
 */
export async function awaitRootEpoch(
  { policy, served, readiness, log }: StartServices,
  roots: readonly PublicRoots[],
  { signal, timing = SYSTEM_TIMING }: Waiting,
): Promise<number> {
  const hashes = hashesOf(roots);
  const possible = (wanted: number): number =>
    [...roots.keys()].findLast((epoch) => epoch <= wanted && served.rootConflict(hashes, epoch) === null) ?? 0;
  for (let isFirst = true; ; isFirst = false, await timing.sleep(PAUSE_MS, signal)) {
    try {
      // Polling stays within the allowance of a chain's endpoints. What decides is a fresh response.
      if (!isFirst) await policy.forAnybody?.currentRoot();
      const epoch = await currentRootEpoch(policy.authorizer, roots);
      signal.throwIfAborted();
      return possible(Math.max(epoch, served.rootEpoch));
    } catch (error) {
      if (!(error instanceof PolicyError)) throw error;
      if (served.rootEpoch > 0) return possible(served.rootEpoch);
      if (error.code === 'EPOCH_NOT_HELD') throw error;
      const detail = messageChain(error);
      readiness.set('policy', () => ({
        status: 'failed',
        reason: 'waiting for the policy to name the current root',
        detail,
      }));
      log.warn({ error: detail }, `cannot ask the policy which root is current; next attempt in ${PAUSE_MS / 1000} s`);
    }
  }
}
