import type { EvidenceOptions } from '../attestation/evidence/evidence-source.ts';
import type { GpuEvidence, GpuSource } from '../attestation/evidence/gpu-source.ts';
import { ServiceError } from '../lib/errors/service-error.ts';
import { type AttestationPage, type AttestationPageOptions, page, tooMuchAsked } from './attestation-page.ts';
import { bindGpus, boottimeGpuEvidence, check32Bytes } from './gpu-evidence.ts';

/** The `/attestation` document of a machine that vouches for its GPUs (spec/api.md section 1.3). */
export interface GpuPage extends AttestationPage {
  readonly gpuEvidence: readonly GpuEvidence[];
  readonly boottimeGpuEvidence: readonly GpuEvidence[];
}

export interface GpuPageOptions extends Omit<AttestationPageOptions, 'generation'> {
  /** null where strangers may not have them attested. */
  readonly gpus: GpuSource | null;
}

/** `peer` is the key for the rate limit. */
export type GetGpuPage = (challenge: Uint8Array, peer: string, call: EvidenceOptions) => Promise<GpuPage>;

/**
 * Evidence of the machine and its GPUs for the public. It is bound to no session key: a stranger could name one of his
 * own, and the machine would vouch for it.
 */
export function createGpuPage(options: GpuPageOptions): GetGpuPage {
  const { evidence, gpus, now } = options;
  return async (challenge, peer, call) => {
    check32Bytes('challenge', challenge);
    if (gpus === null) throw new ServiceError('UNAUTHORIZED', 'evidence of GPUs is not given to the public here');
    if (!options.publicTcbinfo)
      throw new ServiceError('UNAUTHORIZED', 'the application keeps its measurements private, and with them its GPUs');
    if (!options.allowFresh(peer)) throw tooMuchAsked(10);
    const begunAt = now();
    const bound = await bindGpus(gpus, challenge, undefined, call);
    const attestation = await evidence.attest(bound.reportData, call);
    return {
      ...page(attestation, challenge, now() - begunAt, options),
      gpuEvidence: bound.evidence,
      boottimeGpuEvidence: await boottimeGpuEvidence(gpus),
    };
  };
}
