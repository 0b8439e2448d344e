import { collateralKey } from '../../attestation/collateral.ts';
import { chainOfHost } from '../../attestation/dcap/pck-answers.ts';
import { recordedGpuAnswers } from '../../attestation/gpu/recorded-answers.ts';
import { recordedCertificates } from '../../attestation/recorded-certificates.ts';
import { recordingJson } from '../../attestation/recording.ts';
import type { Sources } from '../../attestation/sources.ts';
import { orNull } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import type { StoredResponse } from '../../verifier/collateral/certificate-store.ts';
import { validityOf } from '../../verifier/collateral/certificate-validity.ts';
import type { Revocations } from '../../verifier/collateral/revocations.ts';
import { contentsOfDirectory } from '../collateral/contents.ts';
import type { CommandIo } from '../command-io.ts';

export type DirectorySources = Sources & { readonly revocations: Revocations };

/** Collateral from a cache directory, which a service or `dstack collateral` has filled. */
export async function directorySources(
  path: string,
  roots: readonly Uint8Array[],
  io: Pick<CommandIo, 'err'>,
): Promise<DirectorySources> {
  const { sets, chains, published, gpus, revocations, lostRevocations } = await contentsOfDirectory(path, roots, io);
  const byKey = new Map(sets.map(([wanted, collateral]) => [collateralKey(wanted), collateral]));
  // A revocation list may be there twice, fetched and imported. The first in a recording counts.
  const newestFirst = published.toSorted((a, b) => issuedAt(b) - issuedAt(a));
  return {
    revocations,
    collateral: {
      async getCollateral(wanted) {
        if (lostRevocations !== null) throw new CollateralError('COLLATERAL_UNAVAILABLE', lostRevocations);
        const found = byKey.get(collateralKey(wanted));
        if (found !== undefined) return found;
        throw new CollateralError('COLLATERAL_UNAVAILABLE', `${path} has no collateral for ${collateralKey(wanted)}`);
      },
      getPckChain: async (wanted) => chainOfHost(chains, wanted),
    },
    certificates: recordedCertificates(
      recordingJson(newestFirst.map(({ url, body }) => ({ url, status: 200, headers: {}, body }))),
    ),
    gpus: recordedGpuAnswers(recordingJson(gpus)),
  };
}

function issuedAt({ body, kind, url }: StoredResponse): number {
  return orNull(CollateralError, () => validityOf(body, kind, url).issuedAt) ?? 0;
}
