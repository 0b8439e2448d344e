import type { CertificateFetcher } from '../attestation/certificate-fetcher.ts';
import type { CollateralGetter } from '../attestation/collateral.ts';
import { DEFAULT_PCCS_URL } from '../attestation/dcap/ask-pccs.ts';
import type { GpuAnswers } from '../attestation/gpu/options.ts';
import { type GpuServices, NVIDIA_SERVICES } from '../attestation/gpu/published.ts';
import { publicServices } from '../attestation/public-services.ts';
import { CollateralError } from '../lib/errors/collateral-error.ts';
import { type AcceptCollateral, acceptanceAtOwnDate, acceptanceOf } from '../verifier/collateral/collateral-source.ts';
import { createPccs, RATE_LIMIT_MS } from '../verifier/collateral/pccs.ts';
import { createPckSource, pckAcceptance } from '../verifier/collateral/pck-source.ts';
import { CertificateCache } from '../verifier/collateral/certificate-cache.ts';
import { Revocations } from '../verifier/collateral/revocations.ts';
import { asFetch } from '../client/as-fetch.ts';
import { HttpClient } from '../http/client/client.ts';

/** Services and hosts used by a command that may use the network. */
export interface OnlinePlaces {
  /** Base addresses; none for the default. */
  readonly pccsUrls: readonly string[];
  /** Hosts that URLs inside certificates are fetched from, lower case. */
  readonly certificateHosts: readonly string[];
  readonly amdKdsUrl: string;
  /** Services with answers about GPUs, by default NVIDIA's. */
  readonly gpus?: GpuServices;
}

export interface OnlineContext {
  /**
   * DER of the trust anchors that collateral may be signed under. The verifier checks it again under the anchor it
   * needs.
   */
  readonly tdxRoots: readonly Uint8Array[];
  /** Unix seconds. */
  readonly clock: () => number;
  /** Learns of the revocations that the services send. */
  readonly revocations?: Revocations;
  /** In place of a client of their own; the signal aborts its requests. */
  readonly network?: { readonly http: HttpClient; readonly signal: AbortSignal };
}

/** Sources that use the network and cache nothing. */
export function createOnlineSources(
  { pccsUrls, certificateHosts, gpus }: OnlinePlaces,
  { tdxRoots, clock, network, revocations = new Revocations(tdxRoots) }: OnlineContext,
): { readonly collateral: CollateralGetter; readonly certificates: CertificateFetcher; readonly gpus: GpuAnswers } {
  const accept = revocations.accepting(acceptUnderAny(tdxRoots, clock));
  const service = { urls: pccsUrls.length === 0 ? [DEFAULT_PCCS_URL] : pccsUrls, http: new HttpClient(), ...network };
  const pccs = createPccs({ ...service, accept });
  return {
    collateral: {
      async getCollateral(wanted, genuine) {
        genuine?.();
        return (await pccs.fetch(wanted)).collateral;
      },
      getPckChain: createPckSource({ ...service, accept: pckAcceptance(tdxRoots, clock), waitMs: RATE_LIMIT_MS }),
    },
    certificates: new CertificateCache({ hosts: certificateHosts, clock, ...network }),
    gpus: onlineGpuAnswers(gpus),
  };
}

/** Asks the services about GPUs. The service key is in the variable that NVIDIA's `nvattest` reads. */
export function onlineGpuAnswers(gpus: GpuServices = NVIDIA_SERVICES): GpuAnswers {
  const nvidiaServiceKey = process.env['NV_ATTESTATION_SERVICE_KEY'] ?? '';
  return publicServices(asFetch(new HttpClient()), { gpus, nvidiaServiceKey }).gpus;
}

/** Accepts collateral under the first root for which it verifies, at the clock's time or at its own date. */
export function acceptUnderAny(roots: readonly Uint8Array[], clock: (() => number) | 'own date'): AcceptCollateral {
  const ways = roots.map((root) =>
    clock === 'own date'
      ? acceptanceAtOwnDate({ root, maxAgeSeconds: null })
      : acceptanceOf({ root, clock, maxAgeSeconds: null }),
  );
  return (collateral, wanted) => {
    let reason: CollateralError | null = null;
    for (const accept of ways) {
      try {
        return accept(collateral, wanted);
      } catch (error) {
        if (!(error instanceof CollateralError)) throw error;
        // Only the right root finds a revocation.
        if (reason === null || error.revokedBy !== null) reason = error;
      }
    }
    throw reason ?? new CollateralError('COLLATERAL_REJECTED', 'there is no trust anchor for collateral');
  };
}
