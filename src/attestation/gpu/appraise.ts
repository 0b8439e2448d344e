import { VerificationError } from '../../lib/errors/verification-error.js';
import type { Certificate } from '../../lib/x509/certificate.js';
import type { DeviceClaims, MeasurementClaims } from './claims.js';
import { compareMeasurements } from './compare.js';
import type { GenuineDevice } from './device.js';
import type { GpuQuestion } from './options.js';
import { certificateQuestions, type GpuMemory, ReferenceQuestion } from './questions.js';
import type { VerifiedReference } from './reference.js';
import type { ReferenceName } from './report-fields.js';

export interface AppraisalOptions {
  /** Unix seconds. */
  readonly now: number;
  /** Root of the signers of reference measurements, DER. */
  readonly referenceRoot: Uint8Array;
  readonly extraRoots?: readonly Uint8Array[];
  /** Returns an answer that NVIDIA published, or null if it is not known yet. */
  readonly answer: (question: GpuQuestion) => Uint8Array | null;
  readonly memory: GpuMemory;
  /** Indices of reference measurements that may differ. */
  readonly toleratedMeasurements?: readonly number[];
  /** Accepts reference measurements whose signer is suspended, which NVIDIA still publishes for some firmware. */
  readonly allowSignersOnHold?: boolean;
}

/** A part of a verdict, and what it still lacks. */
interface Appraised<T> {
  readonly result: T;
  readonly missing: readonly GpuQuestion[];
}

/**
 * Judges the firmware of a genuine device and the revocation of every key behind the verdict, as far as the answers
 * known suffice.
 * @throws VerificationError
 */
export function appraiseDevice(device: GenuineDevice, options: AppraisalOptions): Appraised<DeviceClaims> {
  const keys = certificateStates(device.certificates.slice(1), options);
  const firmware = appraiseFirmware(device, options);
  const revocation = worst([keys.result, firmware.result.revocation]);
  return {
    result: { ...device.claims, measurements: firmware.result.measurements, revocation },
    missing: [...keys.missing, ...firmware.missing],
  };
}

/** Compares the measurements of a device with those that NVIDIA published. @throws VerificationError */
export function appraiseFirmware(
  device: GenuineDevice,
  options: AppraisalOptions,
): Appraised<Pick<DeviceClaims, 'measurements' | 'revocation'>> {
  const found = device.references.map((name) => findReference(device, name, options));
  const references = found.flatMap(({ result }) => result?.reference ?? []);
  const missing = found.flatMap((each) => each.missing);
  if (references.length < device.references.length)
    return { result: { measurements: UNCHECKED, revocation: 'unchecked' }, missing };
  const revocation = worst(found.map(({ result }) => result?.revocation ?? 'unchecked'));
  return { result: { measurements: judgeMeasurements(device, references, options), revocation }, missing };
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
): Appraised<FoundReference | null> {
  const question = new ReferenceQuestion(id, options, options.memory);
  const answer = options.answer(question);
  if (answer === null) return { result: null, missing: [question] };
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
  const signer = certificateStates(reference.certificates, options, options.allowSignersOnHold);
  return { result: { reference, revocation: signer.result }, missing: signer.missing };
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
): Appraised<DeviceClaims['revocation']> {
  const missing: GpuQuestion[] = [];
  const states = certificateQuestions(chain, memory).map((question): DeviceClaims['revocation'] => {
    const known = answer(question);
    if (known === null) {
      missing.push(question);
      return 'unchecked';
    }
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
  return { result: worst(states), missing };
}

function worst(states: readonly DeviceClaims['revocation'][]): DeviceClaims['revocation'] {
  return (['unchecked', 'on-hold'] as const).find((state) => states.includes(state)) ?? 'good';
}
