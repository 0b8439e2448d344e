import { AppraisalError } from '../../lib/errors/appraisal-error.js';
import { CollateralError } from '../../lib/errors/collateral-error.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';
import { gpusAtBoot } from '../evidence/measured-events.js';
import { gpuBindingReportData, gpuNonce } from '../gpu/binding.js';
import { parseGpuBundle } from '../gpu/evidence.js';
import type { GpuAnswers } from '../gpu/options.js';
import { judgeGpus } from '../gpu/verify.js';
import { nvidiaRoots } from '../roots/nvidia-roots.js';
import type { Sources } from '../sources.js';
import type { Confirmed } from './examine.js';
import { type GpuStatement, notProven } from './gpu-statement.js';
import { checkAtBoot, notAttested, readBoot } from './gpus-at-boot.js';
import type { Expected, ExpectedGpus } from './options.js';
import type { Check, CheckName } from './verdict.js';

/** Bundles of one machine: GPUs and switches may come apart. */
const MAX_BUNDLES = 8;

/**
 * The report data that bind these GPUs to their machine; none where the machine gave no evidence of GPUs.
 * @throws VerifyInputError USAGE
 */
export function gpuBinding(
  { challenge, sessionKeyHash, bundles, count = 1 }: ExpectedGpus,
  expected: Expected,
): Pick<Expected, 'reportData'> {
  if (Object.hasOwn(expected, 'reportData'))
    throw new VerifyInputError('USAGE', 'expected values: with gpus, the report data stand for their evidence');
  if (!Number.isInteger(count) || count < 1)
    throw new VerifyInputError('USAGE', 'gpus: the number of GPUs is not at least 1');
  if (bundles.length > MAX_BUNDLES)
    throw new VerifyInputError('USAGE', `gpus: ${bundles.length} bundles of evidence, at most ${MAX_BUNDLES}`);
  if (bundles.length === 0) return {};
  try {
    return { reportData: gpuBindingReportData(challenge, sessionKeyHash, bundles) };
  } catch (cause) {
    throw new VerifyInputError('USAGE', 'gpus: the challenge or the hash of the session key is not 32 bytes', {
      cause,
    });
  }
}

/** The evidence of GPUs, with the number that `expected` demands. @throws VerifyInputError USAGE */
export function demandedGpus(gpus: ExpectedGpus | undefined, { gpus: count }: Expected): ExpectedGpus | null {
  if (count === undefined) return gpus ?? null;
  if (gpus !== undefined && (gpus.count ?? count) === count) return { ...gpus, count };
  throw new VerifyInputError(
    'USAGE',
    `${count} GPUs are expected: the option gpus needs their evidence and no other count`,
  );
}

export interface MachineContext {
  /** Unix seconds. */
  readonly now: number;
  readonly sources: Sources;
  readonly extraRoots: readonly Uint8Array[];
  /** All other checks of the machine. */
  readonly ofMachine: readonly Check[];
}

/** Judges the GPUs of a machine whose own evidence is genuine. Nothing is looked up for a machine that is refused. */
export async function judgeMachineGpus(
  expected: ExpectedGpus | null,
  confirmed: Confirmed,
  context: MachineContext,
): Promise<{ readonly check: Check; readonly gpus: readonly GpuStatement[] }> {
  const name = 'gpus';
  if (expected === null || context.ofMachine.some(({ refusal }) => refusal !== null))
    return { check: { name, tier: 'none', value: countedAtBoot(confirmed), refusal: null }, gpus: [] };
  try {
    const gpus = await statementsOf(expected, confirmed, context);
    const tier = gpus.every(({ claimed }) => claimed.by === 'expected-code') ? 'affirming' : 'warning';
    const value = gpus.filter(({ proven }) => proven.kind === 'gpu').length;
    return { check: { name, tier, value, refusal: null }, gpus };
  } catch (error) {
    if (!(error instanceof VerificationError || error instanceof AppraisalError || error instanceof CollateralError))
      throw error;
    return { check: { name, tier: 'contraindicated', value: null, refusal: error }, gpus: [] };
  }
}

async function statementsOf(
  { challenge, sessionKeyHash, bundles, bootRecord, count, ...tolerance }: ExpectedGpus,
  confirmed: Confirmed,
  { now, sources, extraRoots, ofMachine }: MachineContext,
): Promise<readonly GpuStatement[]> {
  if (confirmed.launch?.kind === 'nitro-enclave') throw notAttested('an AWS Nitro Enclave has no GPUs');
  if (bundles.length === 0) throw notAttested('the machine gave no evidence of GPUs');
  const boot = readBoot(confirmed, bootRecord);
  const { verified, devices, failures, missing } = await judgeGpus(bundles.flatMap(parseGpuBundle), {
    ...tolerance,
    now,
    nonce: gpuNonce(challenge, sessionKeyHash),
    roots: nvidiaRoots(),
    extraRoots,
    expectedGpus: count ?? boot?.event.devices ?? null,
    answers: sources.gpus ?? NO_ANSWERS,
  });
  if (boot !== null) checkAtBoot(devices, boot);
  if (!verified)
    throw new CollateralError(
      'COLLATERAL_UNAVAILABLE',
      `${missing.length} of the answers that NVIDIA publishes about these GPUs are missing`,
      { cause: failures[0] },
    );
  const by = isExpectedCode(ofMachine) ? 'expected-code' : 'unknown-code';
  return devices.map((proven) => ({ proven, ...notProven(boot?.event ?? null, by) }));
}

function countedAtBoot({ measuredEvents }: Confirmed): number | null {
  return gpusAtBoot(measuredEvents)?.count ?? null;
}

/**
 * Any code can have evidence made over any report data, so both the system and the application must be known. An
 * application id names no code: the host chooses it.
 */
function isExpectedCode(checks: readonly Check[]): boolean {
  const passes = (wanted: CheckName): boolean =>
    checks.some(({ name, tier }) => name === wanted && tier === 'affirming');
  return passes('os-image-hash') && passes('compose-hash');
}

export const NO_ANSWERS: GpuAnswers = {
  lookUp: async () => {
    throw new CollateralError('COLLATERAL_UNAVAILABLE', 'no source of what NVIDIA publishes was given');
  },
};
