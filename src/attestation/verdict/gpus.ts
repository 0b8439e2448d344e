import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { gpusAtBoot } from '../evidence/measured-events.ts';
import { gpuNonce } from '../gpu/binding.ts';
import { assertProtected, type GpuBootEvent, gpuBootEvent } from '../gpu/boot-event.ts';
import { type GpuAtBoot, readBootRecord } from '../gpu/boot-record.ts';
import type { DeviceClaims } from '../gpu/claims.ts';
import { parseGpuBundle } from '../gpu/evidence.ts';
import type { GpuAnswers } from '../gpu/options.ts';
import { assertVerified, judgeGpus } from '../gpu/verify.ts';
import { foreignGpuRoots } from '../roots/given-roots.ts';
import { nvidiaRoots } from '../roots/nvidia-roots.ts';
import { checkOf, firstRefusal, isRefusal } from './check.ts';
import type { Confirmed } from './examine.ts';
import { type GpuStatement, notProven } from './gpu-statement.ts';
import type { ExpectedGpus } from './options.ts';
import type { Request } from './request.ts';
import type { Check } from './verdict.ts';

/**
 * Judges the GPUs of a machine whose own evidence is genuine. Nothing is looked up for a machine that is refused.
 * @param ofMachine all its other checks
 */
export async function judgeMachineGpus(
  expected: ExpectedGpus | null,
  confirmed: Confirmed,
  request: Request,
  ofMachine: readonly Check[],
): Promise<{ readonly check: Check; readonly gpus: readonly GpuStatement[]; readonly simulated: boolean }> {
  const name = 'gpus';
  const none = { gpus: [], simulated: false };
  if (expected === null || firstRefusal(ofMachine) !== null)
    return {
      check: { name, tier: 'none', value: gpusAtBoot(confirmed.measuredEvents)?.count ?? null, refusal: null },
      ...none,
    };
  try {
    const gpus = await statementsOf(expected, confirmed, request, ofMachine);
    const isWhole = gpus.every(({ claimed, proven }) => claimed.by === 'expected-code' && !isTolerated(proven));
    const value = gpus.filter(({ proven }) => proven.kind === 'gpu').length;
    const check = { name, tier: isWhole ? 'affirming' : 'warning', value, refusal: null } as const;
    return { check, gpus, simulated: foreignGpuRoots(request.explicit).length > 0 };
  } catch (error) {
    if (!isRefusal(error)) throw error;
    return { check: { name, tier: 'contraindicated', value: null, refusal: error }, ...none };
  }
}

/** True for a device that passed only because the caller tolerates a deviation. */
export function isTolerated({ measurements, revocation }: DeviceClaims): boolean {
  return measurements.result === 'tolerated' || revocation === 'on-hold';
}

async function statementsOf(
  { challenge, sessionKeyHash, bundles, bootRecord, count, ...tolerance }: ExpectedGpus,
  confirmed: Confirmed,
  { now, sources, explicit }: Request,
  ofMachine: readonly Check[],
): Promise<readonly GpuStatement[]> {
  if (confirmed.launch?.kind === 'nitro-enclave') throw notAttested('an AWS Nitro Enclave has no GPUs');
  if (bundles.length === 0) throw notAttested('the machine gave no evidence of GPUs');
  const boot = readBoot(confirmed, bootRecord);
  const verdict = await judgeGpus(bundles.flatMap(parseGpuBundle), {
    ...tolerance,
    now,
    nonce: gpuNonce(challenge, sessionKeyHash),
    roots: nvidiaRoots(),
    extraRoots: foreignGpuRoots(explicit),
    expectedGpus: count ?? boot?.event.devices ?? null,
    answers: sources.gpus ?? NO_ANSWERS,
  });
  const { devices } = verdict;
  if (boot !== null) checkAtBoot(devices, boot);
  assertVerified(verdict);
  const by = isExpectedCode(ofMachine) ? 'expected-code' : 'unknown-code';
  return devices.map((proven) => ({ proven, ...notProven(boot?.event ?? null, by) }));
}

/**
 * Any code can have evidence made over any report data, so both the system and the application must be known. An
 * application id names no code: the host chooses it.
 */
function isExpectedCode(checks: readonly Check[]): boolean {
  return checkOf(checks, 'os-image-hash').tier === 'affirming' && checkOf(checks, 'compose-hash').tier === 'affirming';
}

export const NO_ANSWERS: GpuAnswers = {
  lookUp: async () => {
    throw new CollateralError('COLLATERAL_UNAVAILABLE', 'no source of what NVIDIA publishes was given');
  },
};

/** The GPUs of a machine when it booted, according to code in it. */
interface Boot {
  readonly event: GpuBootEvent;
  readonly gpus: readonly GpuAtBoot[];
}

/**
 * Reads what a machine measured about its GPUs; null on SEV-SNP, where no event is measured.
 * @param record its boot record; null when it handed out none
 * @throws AppraisalError GPU_NOT_ATTESTED, GPU_NOT_PROTECTED
 * @throws VerificationError of `gpuBootEvent` and `readBootRecord`
 */
function readBoot({ launch, measuredEvents }: Confirmed, record: Uint8Array | null): Boot | null {
  if (launch?.kind === 'sev-snp') return null;
  const event = gpuBootEvent(measuredEvents);
  if (event === null) throw notAttested('the machine measured no GPUs when it booted');
  assertProtected(event.weaknesses);
  if (record === null) throw notAttested('the machine did not hand out the boot record of its GPUs');
  return { event, gpus: readBootRecord(record, event) };
}

/**
 * Checks that GPUs which answered now are those of the boot.
 * @throws VerificationError GPU_NOT_OF_MACHINE, GPU_COUNT_MISMATCH
 */
function checkAtBoot(devices: readonly DeviceClaims[], { event, gpus }: Boot): void {
  const fresh = devices.filter(({ kind }) => kind === 'gpu');
  if (fresh.some(({ ueid }) => !gpus.some((known) => known.ueid === ueid)))
    throw new VerificationError('GPU_NOT_OF_MACHINE', 'a GPU is none of those that the machine had when it booted');
  if (fresh.length !== event.devices)
    throw new VerificationError(
      'GPU_COUNT_MISMATCH',
      `evidence of ${fresh.length} GPUs, but the machine had ${event.devices} when it booted`,
    );
}

function notAttested(detail: string): AppraisalError {
  return new AppraisalError('GPU_NOT_ATTESTED', detail);
}
