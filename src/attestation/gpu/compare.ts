import { isAllZero } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { unlessRefused, VerificationError } from '../../lib/errors/verification-error.ts';
import type { MeasurementClaims } from './claims.ts';
import type { OpaqueData } from './opaque-data.ts';
import type { ReferenceContent } from './reference.ts';
import { FIELD, isOn, smallInteger } from './report-fields.ts';

/** Measures the first video decoder, where that is on. */
const NVDEC_INDEX = 35;

/** The part of a report that is compared. */
export interface Measured {
  readonly measurements: ReadonlyMap<number, Uint8Array>;
  readonly data: OpaqueData;
}

/**
 * Compares the measurements of a device with all its reference measurements together (notes/gpu-evidence.md section 4.5).
 * @throws VerificationError GPU_REFERENCES_OVERLAP, GPU_NVDEC_STATE_UNKNOWN, GPU_SECURITY_VERSION_TOO_LOW
 */
export function compareMeasurements(
  { measurements, data }: Measured,
  references: readonly ReferenceContent[],
): Omit<MeasurementClaims, 'result' | 'referenceDigests'> {
  const listed = new Map(references.flatMap((reference) => [...reference.measurements]));
  if (listed.size < references.reduce((sum, reference) => sum + reference.measurements.size, 0))
    throw new VerificationError(
      'GPU_REFERENCES_OVERLAP',
      'two files of reference measurements are about the same measurement',
    );
  for (const { securityVersions } of references) checkSecurityVersions(securityVersions, data);
  const skipped = listed.has(NVDEC_INDEX) && !isDecoderOn(data) ? [NVDEC_INDEX] : [];
  const compared = [...listed].filter(([index]) => !skipped.includes(index));
  // Blocks of a report are counted from 1, reference measurements from 0.
  const mismatched = compared.flatMap(([index, values]) => {
    const value = measurements.get(index + 1);
    return value !== undefined && values.includes(hex(value)) ? [] : [index];
  });
  const unlisted = [...measurements].flatMap(([block, value]) =>
    listed.has(block - 1) || isAllZero(value) ? [] : [block - 1],
  );
  return { matched: compared.length - mismatched.length, skipped, mismatched, unlisted };
}

function isDecoderOn(data: OpaqueData): boolean {
  const state = unlessRefused(() => isOn(data, FIELD.nvdecState));
  if (state !== null) return state;
  throw new VerificationError('GPU_NVDEC_STATE_UNKNOWN', 'the GPU does not say whether its video decoder is on');
}

function checkSecurityVersions(lowest: ReadonlyMap<number, number>, data: OpaqueData): void {
  for (const [id, minimum] of lowest) {
    const version = smallInteger(data, id);
    if (version === null || version < minimum)
      throw new VerificationError(
        'GPU_SECURITY_VERSION_TOO_LOW',
        `security version ${version ?? 'missing'} of the GPU's firmware in field ${id}, at least ${minimum} is required`,
      );
  }
}
