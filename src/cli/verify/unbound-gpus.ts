import type { UnboundGpus } from '../../attestation/forms/gpu-answer.js';
import type { DeviceClaims } from '../../attestation/gpu/claims.js';
import { parseGpuBundle } from '../../attestation/gpu/evidence.js';
import { parseReport } from '../../attestation/gpu/report.js';
import { judgeGpus } from '../../attestation/gpu/verify.js';
import { assignRoots, explicitRootsOf, readRoot } from '../../attestation/roots/given-roots.js';
import { nvidiaRoots } from '../../attestation/roots/nvidia-roots.js';
import { checksWithOnly } from '../../attestation/verdict/check.js';
import { notAttested } from '../../attestation/verdict/gpus-at-boot.js';
import { NO_ANSWERS } from '../../attestation/verdict/gpus.js';
import type { JudgeOptions } from '../../attestation/verdict/options.js';
import type { Check, EvidenceVerdict, Refusal } from '../../attestation/verdict/verdict.js';
import { messageChain } from '../../lib/errors/base.js';
import { CollateralError } from '../../lib/errors/collateral-error.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import type { WantedGpus } from './gpus.js';
import type { Row } from './rows.js';

/**
 * Judges GPUs that no machine vouches for. Anyone can put the reports of genuine GPUs beside a quote, so with a machine
 * they are refused unless the caller tolerates that.
 * @param machine the accepted verdict on the machine they came with; null for a bundle alone
 */
export async function judgeUnboundGpus(
  gpus: UnboundGpus,
  machine: EvidenceVerdict | null,
  options: JudgeOptions,
  wanted: WantedGpus,
): Promise<{ readonly verdict: EvidenceVerdict; readonly row: Row }> {
  const { devices, refusal: ofDevices } = await judgeDevices(gpus, options, wanted);
  const fresh = wanted.challenge === null ? 'possibly recorded earlier' : 'answering your challenge';
  const found = `${summaryOf(devices)}, ${fresh}; nothing in the evidence binds them to ${machine === null ? 'a' : 'this'} machine`;
  const refusal = ofDevices ?? (machine === null || wanted.allowUnbound ? null : notAttested(found));
  const check: Check =
    refusal === null
      ? { name: 'gpus', tier: 'warning', value: devices.filter(({ kind }) => kind === 'gpu').length, refusal }
      : { name: 'gpus', tier: 'contraindicated', value: null, refusal };
  const alone = devices.length === 0 ? {} : { kind: 'gpu-bundle', devices: devices.map(({ ueid }) => ueid) };
  return {
    verdict: {
      accepted: refusal === null,
      refusal,
      checks: machine?.checks.map((other) => (other.name === 'gpus' ? check : other)) ?? checksWithOnly(check),
      application: machine?.application ?? null,
      gpus: [],
      claims: machine?.claims ?? alone,
    },
    row:
      refusal === null
        ? { name: 'GPUs', result: 'warning', detail: found }
        : { name: 'GPUs', result: 'failed', detail: messageChain(refusal) },
  };
}

async function judgeDevices(
  { bundle, nonce }: UnboundGpus,
  { at, sources, roots = [] }: JudgeOptions,
  { count, challenge, tolerance }: WantedGpus,
): Promise<{ readonly devices: readonly DeviceClaims[]; readonly refusal: Refusal | null }> {
  const explicit = assignRoots(roots.map((root, i) => readRoot(root, `root ${i + 1}`)));
  try {
    const evidence = parseGpuBundle(bundle);
    const { verified, devices, missing, failures } = await judgeGpus(evidence, {
      ...tolerance,
      now: at.getTime() / 1000,
      // Without an expected nonce, the devices must at least agree on one.
      nonce: challenge ?? nonce ?? parseReport(evidence[0]?.report ?? new Uint8Array(), tolerance).nonce,
      roots: nvidiaRoots(),
      extraRoots: explicitRootsOf('gpu', explicit).map(({ raw }) => raw),
      expectedGpus: count,
      answers: sources?.gpus ?? NO_ANSWERS,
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
