import { messageChain } from '../../lib/errors/base.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import type { ServedEpochs } from './served-epochs.ts';
import { currentRootEpoch, hashesOf, type PublicRoots } from '../keys/keyring.ts';
import type { Readiness } from '../health/readiness.ts';
import { SYSTEM_TIMING, type Timing } from '../../lib/async/timing.ts';
import type { AppAuthorizer } from '../authorization/app-authorizer.ts';
import type { Log } from '../../lib/log/log.ts';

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
 * Chooses the root epoch that a KMS starts with: the later of the policy's current epoch and the one that this KMS has
 * served, as far as it holds those roots. If the policy gives no answer, a KMS that has served a later root than the
 * first starts with that one. Any other KMS asks again until the policy answers or `signal` aborts. The choice releases
 * no key, since every release asks the policy again.
 * @throws PolicyError EPOCH_NOT_HELD; AbortError
 */
export async function awaitRootEpoch(
  { policy, served, readiness, log }: StartServices,
  roots: readonly PublicRoots[],
  { signal, timing = SYSTEM_TIMING }: Waiting,
): Promise<number> {
  const hashes = hashesOf(roots);
  // Returns the latest held epoch up to `wanted` for which this KMS has not served another root.
  const servableUpTo = (wanted: number): number =>
    [...roots.keys()].findLast((epoch) => epoch <= wanted && served.rootConflict(hashes, epoch) === null) ?? 0;
  for (let attempt = 1; ; attempt++) {
    try {
      // A retry first makes the rate-limited request that public calls use. While that fails, the unlimited request
      // below is not made, which spares a chain's providers. Only the response below chooses the epoch.
      if (attempt > 1) await policy.forAnybody?.currentRoot();
      const epoch = await currentRootEpoch(policy.authorizer, roots);
      signal.throwIfAborted();
      return servableUpTo(Math.max(epoch, served.rootEpoch));
    } catch (error) {
      if (!(error instanceof PolicyError)) throw error;
      if (served.rootEpoch > 0) return servableUpTo(served.rootEpoch);
      if (error.code === 'EPOCH_NOT_HELD') throw error;
      const detail = messageChain(error);
      readiness.set('policy', () => ({
        status: 'failed',
        reason: 'waiting for the policy to name the current root',
        detail,
      }));
      log.warn(
        { error: detail },
        `failed to ask the policy which root is current; next attempt in ${PAUSE_MS / 1000} s`,
      );
    }
    await timing.sleep(PAUSE_MS, signal);
  }
}
