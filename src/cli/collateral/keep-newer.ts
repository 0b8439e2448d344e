// Older collateral could undo a revocation, so no command puts it in the place of newer collateral. What is stored
// is verified at its own date, so that this does not depend on the clock.
import { isRevocationList } from '../../attestation/certificate-fetcher.js';
import { collateralKey, type CollateralRequest, type QuoteCollateral } from '../../attestation/collateral.js';
import { type CollateralParts, isOlder, isOlderList } from '../../attestation/dcap/accept-collateral.js';
import { addressOf } from '../../http/client/failures.js';
import { DstackError } from '../../lib/errors/base.js';
import { CollateralError } from '../../lib/errors/collateral-error.js';
import { parseCrl } from '../../lib/x509/crl.js';
import { refusedIn } from '../../verifier/collateral/collateral-source.js';
import { cacheKeyOf } from '../../verifier/collateral/certificate-store.js';
import { type ExplicitRoot, tdxRoots } from '../../attestation/roots/given-roots.js';
import { acceptUnderAny } from '../online-sources.js';
import type { PublishedVerdict } from './published.js';

const LISTS = ['rootCaCrl', 'pckCrl'] as const;

/**
 * @param load reads the set that would be replaced; one that is unreadable or does not verify is no loss,
 *   except for the lists of one whose signer is revoked
 * @param path of the file or directory, for the message
 * @throws CollateralError COLLATERAL_REJECTED
 */
export async function refuseOlderSet(
  [wanted, set]: readonly [CollateralRequest, CollateralParts],
  load: () => Promise<QuoteCollateral | null>,
  { explicit, now }: { readonly explicit: readonly ExplicitRoot[]; readonly now: number },
  path: string,
): Promise<void> {
  const accept = acceptUnderAny(tdxRoots(explicit), 'own date');
  try {
    const present = await load();
    if (present === null || !isOlder(set, accept(present, wanted), now)) return;
  } catch (error) {
    if (!(error instanceof DstackError)) throw error;
    const revoked = error instanceof CollateralError && error.revokedBy !== null ? refusedIn(error) : null;
    if (revoked === null || !LISTS.some((list) => isOlderList(set[list], parseCrl(revoked[list])))) return;
  }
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
