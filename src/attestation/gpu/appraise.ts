import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import type { DeviceClaims, MeasurementClaims } from './claims.ts';
import { compareMeasurements } from './compare.ts';
import type { GenuineDevice } from './device.ts';
import type { GpuOptions, GpuQuestion } from './options.ts';
import { certificateQuestions, type GpuMemory, ReferenceQuestion } from './questions.ts';
import type { VerifiedReference } from './reference.ts';
import type { ReferenceName } from './report-fields.ts';

export interface AppraisalOptions extends Omit<GpuOptions, 'nonce' | 'roots' | 'memory'> {
  /** Root of the signers of reference measurements, DER. */
  readonly referenceRoot: Uint8Array;
  /** Returns an answer that NVIDIA published, or null if it is not known yet. */
  readonly answer: (question: GpuQuestion) => Uint8Array | null;
  readonly memory: GpuMemory;
}

/**
 * Judges the firmware of a genuine device and the revocation of every key behind the verdict, as far as the answers
 * known suffice.
 * @throws VerificationError
 */
export function appraiseDevice(device: GenuineDevice, options: AppraisalOptions): DeviceClaims {
  const keys = certificateStates(device.certificates.slice(1), options);
  const { measurements, revocation } = appraiseFirmware(device, options);
  return { ...device.claims, measurements, revocation: worst([keys, revocation]) };
}

/** Compares the measurements of a device with those that NVIDIA published. @throws VerificationError */
export function appraiseFirmware(
  device: GenuineDevice,
  options: AppraisalOptions,
): Pick<DeviceClaims, 'measurements' | 'revocation'> {
  const found = device.references.flatMap((name) => findReference(device, name, options) ?? []);
  if (found.length < device.references.length) return { measurements: UNCHECKED, revocation: 'unchecked' };
  const references = found.map(({ reference }) => reference);
  const revocation = worst(found.map((each) => each.revocation));
  return { measurements: judgeMeasurements(device, references, options), revocation };
}

const UNCHECKED: MeasurementClaims = {
  result: 'unchecked',
  matched: 0,
  skipped: [],
  mismatched: [],
  unlisted: [],
  referenceDigests: [],
};

interface FoundReference {
  readonly reference: VerifiedReference;
  readonly revocation: DeviceClaims['revocation'];
}

function findReference(
  { claims }: GenuineDevice,
  { id, version }: ReferenceName,
  options: AppraisalOptions,
): FoundReference | null {
  const question = new ReferenceQuestion(id, options, options.memory);
  const answer = options.answer(question);
  if (answer === null) return null;
  const reference = question.read(answer, options.now);
  const edition = claims.kind === 'gpu' ? 'GPU' : 'SWITCH';
  if (reference.product !== claims.chip.replace('_', '') || reference.edition !== edition)
    throw new VerificationError(
      'GPU_REFERENCE_PRODUCT_MISMATCH',
      `the reference measurements ${id} are for another product`,
    );
  if (reference.version.toUpperCase() !== version.toUpperCase())
    throw new VerificationError(
      'GPU_REFERENCE_VERSION_MISMATCH',
      `the reference measurements ${id} are for another version`,
    );
  return { reference, revocation: certificateStates(reference.certificates, options, options.allowSignersOnHold) };
}

function judgeMeasurements(
  device: GenuineDevice,
  references: readonly VerifiedReference[],
  { toleratedMeasurements = [] }: AppraisalOptions,
): MeasurementClaims {
  const comparison = compareMeasurements(device, references);
  const { mismatched } = comparison;
  const refused = mismatched.filter((index) => !toleratedMeasurements.includes(index));
  if (refused.length > 0)
    throw new VerificationError(
      'GPU_MEASUREMENTS_MISMATCH',
      `the GPU's firmware is not as NVIDIA published it: measurements ${refused.join(', ')} differ`,
    );
  const referenceDigests = references.map(({ digest }) => digest);
  return { result: mismatched.length === 0 ? 'match' : 'tolerated', ...comparison, referenceDigests };
}

/**
 * Revocation of certificates that issued each other, the root last. The root itself is configuration.
 * @throws VerificationError CERTIFICATE_REVOKED, CERTIFICATE_STATUS_UNKNOWN
 */
export function certificateStates(
  chain: readonly Certificate[],
  { answer, memory, now }: Pick<AppraisalOptions, 'answer' | 'memory' | 'now'>,
  allowOnHold = false,
): DeviceClaims['revocation'] {
  const states = certificateQuestions(chain, memory).map((question): DeviceClaims['revocation'] => {
    const known = answer(question);
    if (known === null) return 'unchecked';
    const { state } = question.read(known, now);
    if (state === 'unknown')
      throw new VerificationError('CERTIFICATE_STATUS_UNKNOWN', 'NVIDIA does not know one of the certificates');
    if (state === 'revoked' || (state === 'on-hold' && !allowOnHold))
      throw new VerificationError(
        'CERTIFICATE_REVOKED',
        `a certificate is ${state === 'revoked' ? 'revoked' : 'on hold'}`,
      );
    return state;
  });
  return worst(states);
}

function worst(states: readonly DeviceClaims['revocation'][]): DeviceClaims['revocation'] {
  return (['unchecked', 'on-hold'] as const).find((state) => states.includes(state)) ?? 'good';
}
