import { isBytes } from '../../lib/encoding/bytes.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';
import { appraiseDevice } from './appraise.ts';
import type { DeviceClaims } from './claims.ts';
import { verifyDevice } from './device.ts';
import type { DeviceEvidence } from './evidence.ts';
import type { GpuAnswers, GpuOptions, GpuQuestion, GpuVerdict, LookedUpVerdict } from './options.ts';
import { memoryOf } from './questions.ts';
import { checkSet } from './topology.ts';

/**
 * Judges the GPUs and switches of one machine by what is known (notes/gpu-evidence.md).
 * @param options.answer what is known of what NVIDIA publishes; null for anything else
 * @throws VerificationError the first reason against them
 */
export function verifyGpus(
  evidence: readonly DeviceEvidence[],
  options: GpuOptions & { readonly answer: (question: GpuQuestion) => Uint8Array | null },
): GpuVerdict {
  return openGpus(evidence, options)(options.answer);
}

/** Reference measurements have signers, whose revocation is in question too. Nothing else leads to further questions. */
const ROUNDS = 2;

/**
 * The same, but looks up what is missing. What cannot be had remains missing in the verdict. Nothing is asked about
 * forged evidence.
 * @throws VerificationError the first reason against them
 */
export async function judgeGpus(
  evidence: readonly DeviceEvidence[],
  { answers, ...options }: GpuOptions & { readonly answers: GpuAnswers },
): Promise<LookedUpVerdict> {
  const appraise = openGpus(evidence, options);
  const found = new Map<string, Uint8Array | CollateralError>();
  const answer = ({ key }: GpuQuestion): Uint8Array | null => {
    const known = found.get(key);
    return isBytes(known) ? known : null;
  };
  for (let round = 0; round < ROUNDS; round++) {
    const open = appraise(answer).missing.filter(({ key }) => !found.has(key));
    await Promise.all(open.map(async (question) => found.set(question.key, await lookUp(question, answers))));
  }
  const failures = [...found.values()].filter((each) => each instanceof CollateralError);
  return { ...appraise(answer), failures };
}

/** @throws CollateralError COLLATERAL_UNAVAILABLE */
export function assertVerified({ verified, missing, failures }: LookedUpVerdict): void {
  if (verified) return;
  const reason = `${missing.length} of the answers that NVIDIA publishes about these GPUs are missing`;
  throw new CollateralError('COLLATERAL_UNAVAILABLE', reason, { cause: failures[0] });
}

async function lookUp(question: GpuQuestion, answers: GpuAnswers): Promise<Uint8Array | CollateralError> {
  try {
    return await answers.lookUp(question);
  } catch (error) {
    if (error instanceof CollateralError) return error;
    throw error;
  }
}

/**
 * Verifies what needs only the evidence itself.
 * @returns judges the rest by the answers known; may be called again when more are
 */
function openGpus(
  evidence: readonly DeviceEvidence[],
  options: GpuOptions,
): (answer: (question: GpuQuestion) => Uint8Array | null) => GpuVerdict {
  const { roots, now, expectedGpus = null } = options;
  const memory = memoryOf(options.memory ?? {});
  if (evidence.length === 0) throw new VerificationError('GPU_EVIDENCE_MALFORMED', 'evidence of no GPU at all');
  const deviceOptions = { ...options, root: roots.device, memory: memory.certificates };
  const devices = evidence.map((one, i) => at(i, () => verifyDevice(one, deviceOptions)));
  checkSet(devices, expectedGpus);
  return (known) => {
    const missing = new Map<string, GpuQuestion>();
    const answer = (question: GpuQuestion): Uint8Array | null => {
      const found = known(question);
      if (found === null) missing.set(question.key, question);
      return found;
    };
    const appraisal = { ...options, now, memory, answer, referenceRoot: roots.reference };
    const claims = devices.map((device, i) => at(i, () => appraiseDevice(device, appraisal)));
    return { verified: claims.every(isVerified), devices: claims, missing: [...missing.values()] };
  };
}

function isVerified({ measurements, revocation }: DeviceClaims): boolean {
  return measurements.result !== 'unchecked' && revocation !== 'unchecked';
}

/** Errors say which device they are about. */
function at<T>(index: number, judge: () => T): T {
  try {
    return judge();
  } catch (error) {
    throw withContext(error, `device ${index + 1} of the GPU evidence`);
  }
}
