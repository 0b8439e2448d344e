// Older collateral could undo a revocation, so no command puts it in the place of newer collateral. What is stored
// is verified at its own date, so that this does not depend on the clock.
import { isRevocationList } from '../../attestation/certificate-fetcher.ts';
import { collateralKey, type CollateralRequest, type QuoteCollateral } from '../../attestation/collateral.ts';
import { isOlder, partsOf } from '../../attestation/dcap/accept-collateral.ts';
import { addressOf } from '../../http/client/failures.ts';
import { DstackError } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { Revocations } from '../../verifier/collateral/revocations.ts';
import { cacheKeyOf } from '../../verifier/collateral/certificate-store.ts';
import { acceptUnderAny } from '../online-sources.ts';
import type { PublishedVerdict } from './published.ts';

/**
 * @param load reads the set that would be replaced; one that is unreadable or does not verify is no loss,
 *   except for its revocations
 * @param path of the file or directory, for the message
 * @throws CollateralError COLLATERAL_REJECTED
 */
export async function refuseOlderSet(
  wanted: CollateralRequest,
  set: QuoteCollateral,
  load: () => Promise<QuoteCollateral | null>,
  { path, roots, now }: { readonly path: string; readonly roots: readonly Uint8Array[]; readonly now: number },
): Promise<void> {
  const revocations = new Revocations(roots);
  const accept = revocations.accepting(acceptUnderAny(roots, 'own date'));
  revocations.learn(set);
  const hasOlderPart = await load()
    .then((present) => present !== null && isOlder(partsOf(set), accept(present, wanted), now))
    .catch((error: unknown) => (error instanceof DstackError ? false : Promise.reject(error as Error)));
  if (!hasOlderPart && revocations.applyTo(set) === set) return;
  throw new CollateralError(
    'COLLATERAL_REJECTED',
    `${path} holds newer collateral than this for ${collateralKey(wanted)}`,
  );
}

/** @param present judged at their own dates. @throws CollateralError COLLATERAL_REJECTED */
export function refuseOlderLists(
  arriving: readonly PublishedVerdict[],
  present: readonly PublishedVerdict[],
  path: string,
): void {
  for (const { answer, validity } of arriving) {
    if (!isRevocationList(answer.kind)) continue;
    const key = cacheKeyOf(answer);
    const isNewer = (other: PublishedVerdict): boolean =>
      (other.validity?.issuedAt ?? 0) > (validity?.issuedAt ?? 0) && cacheKeyOf(other.answer) === key;
    if (present.some(isNewer))
      throw new CollateralError(
        'COLLATERAL_REJECTED',
        `there is a newer list than this of ${addressOf(answer.url)} in ${path}`,
      );
  }
}
