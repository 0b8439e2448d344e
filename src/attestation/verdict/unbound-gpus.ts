import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { UnboundGpus } from '../forms/gpu-answer.ts';
import type { DeviceClaims } from '../gpu/claims.ts';
import { parseGpuBundle } from '../gpu/evidence.ts';
import { parseReport } from '../gpu/report.ts';
import { judgeGpus } from '../gpu/verify.ts';
import { foreignGpuRoots } from '../roots/given-roots.ts';
import { nvidiaRoots } from '../roots/nvidia-roots.ts';
import { checksWithOnly, type Findings } from './check.ts';
import { gpuChallenge } from './gpu-demands.ts';
import { isTolerated, NO_ANSWERS } from './gpus.ts';
import type { Request } from './request.ts';
import type { Check, Refusal } from './verdict.ts';

const NOT_ASKED =
  'nvidia_payload has reports, which nothing binds to this machine; name the number of GPUs to check them';

/** The GPUs are genuine, and the caller does not tolerate that nothing binds them. */
export class GpusNotBound extends AppraisalError {
  override name = 'AppraisalError';
}

/**
 * Judges GPUs that no machine vouches for. Anyone can put the reports of genuine GPUs beside a quote, so with a machine
 * they are refused unless the caller tolerates that.
 * @param machine the accepted machine that they came with; null for a bundle alone
 */
export async function withUnboundGpus(
  machine: Findings | null,
  gpus: UnboundGpus,
  request: Request,
): Promise<Findings> {
  if (machine !== null && request.expected.gpus === null) return { ...machine, details: { gpus: NOT_ASKED } };
  const { devices, refusal: ofDevices } = await judgeDevices(gpus, request);
  const fresh = request.expected.challenge === null ? 'possibly recorded earlier' : 'answering your challenge';
  const tolerated = devices.some(isTolerated) ? ', with deviations that you tolerate' : '';
  const found = `${summaryOf(devices)}, ${fresh}${tolerated}; nothing in the evidence binds them to ${machine === null ? 'a' : 'this'} machine`;
  const refusal = ofDevices ?? (machine === null ? null : whyNotTolerated(request, found));
  const check: Check =
    refusal === null
      ? { name: 'gpus', tier: 'warning', value: devices.filter(({ kind }) => kind === 'gpu').length, refusal }
      : { name: 'gpus', tier: 'contraindicated', value: null, refusal };
  const alone = devices.length === 0 ? {} : { kind: 'gpu-bundle', devices: devices.map(({ ueid }) => ueid) };
  return {
    checks: machine?.checks.map((other) => (other.name === 'gpus' ? check : other)) ?? checksWithOnly(check),
    details: { gpus: found },
    confirmed: machine?.confirmed ?? null,
    imageBasis: machine?.imageBasis,
    simulated: machine?.simulated === true || (devices.length > 0 && foreignGpuRoots(request.explicit).length > 0),
    gpus: [],
    claims: machine?.claims ?? alone,
  };
}

function whyNotTolerated({ allowUnboundGpus, accepted, expected }: Request, found: string): Refusal | null {
  if (!allowUnboundGpus) return new GpusNotBound('GPU_NOT_ATTESTED', found);
  // The machine's report data say nothing about the age of these reports.
  if (accepted.includes('recording') || expected.challenge !== null) return null;
  return new AppraisalError(
    'EXPECTATION_MISSING',
    'the GPUs answer no challenge of yours, so their reports may be old',
  );
}

async function judgeDevices(
  { bundle, nonce }: UnboundGpus,
  request: Request,
): Promise<{ readonly devices: readonly DeviceClaims[]; readonly refusal: Refusal | null }> {
  const { now, sources, explicit, expected, gpuTolerance: tolerance } = request;
  const challenge = gpuChallenge(request);
  try {
    const evidence = parseGpuBundle(bundle);
    const { verified, devices, missing, failures } = await judgeGpus(evidence, {
      ...tolerance,
      now,
      // Without an expected nonce, the devices must at least agree on one.
      nonce: challenge ?? nonce ?? parseReport(evidence[0]?.report ?? new Uint8Array(), tolerance).nonce,
      roots: nvidiaRoots(),
      extraRoots: foreignGpuRoots(explicit),
      expectedGpus: expected.gpus,
      answers: sources.gpus ?? NO_ANSWERS,
    });
    if (verified) return { devices, refusal: null };
    const reason = `${summaryOf(devices)}, which nothing binds to a machine; ${missing.length} of NVIDIA's answers about firmware and revocation are missing`;
    return { devices: [], refusal: new CollateralError('COLLATERAL_UNAVAILABLE', reason, { cause: failures[0] }) };
  } catch (error) {
    if (!(error instanceof VerificationError)) throw error;
    return { devices: [], refusal: error };
  }
}

function summaryOf(devices: readonly DeviceClaims[]): string {
  const gpus = devices.filter(({ kind }) => kind === 'gpu');
  const models = new Set(gpus.map(({ chip, driverVersion }) => `${chip}, driver ${driverVersion}`));
  return `reports of ${gpus.length} genuine ${gpus.length === 1 ? 'GPU' : 'GPUs'} (${[...models].join('; ')})`;
}
