import { Shares } from '../../http/caller/shares.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { PUBLIC_ANSWER_MS } from '../self/self-authorization.ts';

/** Requests in a second. Callers without evidence get three quarters of them. */
const REQUESTS = 64;

/**
 * Epochs of applications, for calls that anybody may make about any id. A result is used for up to a second. Each
 * sender has a share of that second's requests, so that nobody floods the policy service or uses them all up.
 * @param now milliseconds
 * @returns a function that throws ServiceError RESOURCE_EXHAUSTED, and what `ask` throws
 */
export function boundedAppEpochs<T>(
  ask: (appId: string) => Promise<T>,
  peerShare: number,
  now: () => number = () => performance.now(),
): (appId: string, sender: string) => Promise<T> {
  const begin = () => ({
    at: now(),
    shares: new Shares(REQUESTS, peerShare),
    results: new Map<string, Promise<T>>(),
  });
  let second = begin();
  return async (appId, sender) => {
    if (now() - second.at > PUBLIC_ANSWER_MS) second = begin();
    const { shares, results } = second;
    const known = results.get(appId);
    if (known !== undefined) return known;
    if (!shares.take(sender, false, 1))
      throw new ServiceError('RESOURCE_EXHAUSTED', 'too many applications were asked about; try again in a second');
    const result = ask(appId);
    results.set(appId, result);
    result.catch(() => results.delete(appId));
    return result;
  };
}
