import { gpusInAnswer } from '../../attestation/forms/gpu-answer.js';
import type { GpuStatement } from '../../attestation/verdict/gpu-statement.js';
import type { ExpectedGpus } from '../../attestation/verdict/options.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';

/** GPUs of one machine are at most 16; the limit only catches typing errors. */
const MAX_COUNT = 64;

/** @returns null without the option @throws VerifyInputError USAGE */
export function gpuCount(text: string | null): number | null {
  if (text === null) return null;
  const count = /^\d{1,2}$/.test(text) ? Number(text) : 0;
  if (count < 1 || count > MAX_COUNT)
    throw new VerifyInputError('USAGE', `--gpus is not a number of 1 to ${MAX_COUNT}`);
  return count;
}

/** Options about GPUs. */
export interface WantedGpus {
  readonly count: number | null;
  readonly challenge: Uint8Array | null;
  readonly tolerance: GpuTolerance;
  /** Accepts GPUs that the machine does not vouch for. */
  readonly allowUnbound: boolean;
}

export type GpuTolerance = Pick<ExpectedGpus, 'allowSignersOnHold' | 'allowTrailingZeros' | 'toleratedMeasurements'>;

/** @throws VerifyInputError USAGE */
export function gpuTolerance(words: readonly string[]): GpuTolerance {
  const indices = words.filter((word) => !['signer-on-hold', 'trailing-zeros', 'unbound'].includes(word));
  if (!indices.every((word) => /^\d{1,3}$/.test(word)))
    throw new VerifyInputError(
      'USAGE',
      '--gpu-tolerate takes the index of a measurement, signer-on-hold, trailing-zeros or unbound',
    );
  return {
    toleratedMeasurements: indices.map(Number),
    allowSignersOnHold: words.includes('signer-on-hold'),
    allowTrailingZeros: words.includes('trailing-zeros'),
  };
}

/**
 * The demands on the GPUs in an answer.
 * @param count null for as many as the machine booted with
 * @param challenge that was sent; null to take the answer's word for it
 * @throws VerifyInputError
 */
export function expectedGpus(answer: Uint8Array, count: number | null, challenge: Uint8Array | null): ExpectedGpus {
  const { bundles, bootRecord, challenge: repeated } = gpusInAnswer(answer);
  const asked = challenge ?? repeated;
  if (asked === null && bundles.length > 0)
    throw new VerifyInputError('USAGE', 'name the 32 bytes that this machine was asked over, with --challenge');
  return { ...(count === null ? {} : { count }), bundles, bootRecord, challenge: asked ?? new Uint8Array(32) };
}

/** The GPUs, and by how sure it is what is said about them. */
export function gpuFacts(gpus: readonly GpuStatement[]): readonly (readonly [string, string])[] {
  const [first] = gpus;
  if (first === undefined) return [];
  const { claimed } = first;
  const speaker =
    claimed.by === 'expected-code' ? 'The application and its system say' : 'Code that you did not name says';
  const words = claimed.confidentialComputing === null ? UNMEASURED : MEASURED;
  const tolerated = new Set(
    gpus.flatMap(({ proven }) => [
      ...proven.measurements.mismatched.map((index) => `measurement ${index} differs`),
      ...(proven.revocation === 'on-hold' ? ['NVIDIA has put a signer of reference measurements on hold'] : []),
    ]),
  );
  return [
    ...gpus.map(({ proven }): readonly [string, string] => [
      proven.kind === 'gpu' ? 'GPU' : 'switch',
      [
        `${proven.chip} ${proven.ueid}`,
        ...(proven.driverVersion === null ? [] : [`driver ${proven.driverVersion}`]),
        `VBIOS ${proven.vbiosVersion}`,
      ].join(', '),
    ]),
    ['proven', 'NVIDIA made them, they signed for this answer, and their firmware is as NVIDIA published it'],
    ...[...tolerated].map((text) => ['except', text] as const),
    ['claimed', `${speaker} that ${words.claimed}`],
    ['unproven', words.unproven],
  ];
}

const MEASURED = {
  claimed: 'this machine booted with them, in confidential mode, without developer tools',
  unproven: 'that the host does not relay them from elsewhere, that they are still there, and what runs on them',
};
/** On SEV-SNP no event about GPUs is measured. */
const UNMEASURED = {
  claimed: 'this machine asked them itself',
  unproven: `${MEASURED.unproven}; on this platform also that it booted with them, and their confidential mode`,
};
