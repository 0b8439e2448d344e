import { type AppraisalCode, AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';

/** The measurements of an image cannot be computed: an input is missing or malformed. */
export function notVerifiable(detail: string, cause?: unknown): AppraisalError {
  return new AppraisalError('IMAGE_NOT_VERIFIABLE', detail, { cause });
}

/** A measurement document that belongs to its image, in a version that this release cannot read. */
export class UnknownDocumentVersion extends AppraisalError {
  override name = 'AppraisalError';
}

/** Only the TDX quote of a machine on GCP. Neither the files of its image nor known measurements help. */
export class QuoteWithoutTpm extends AppraisalError {
  override name = 'AppraisalError';
}

/** The documents are those of another image. */
export function otherImage(detail: string): AppraisalError {
  return new AppraisalError('IMAGE_HASH_MISMATCH', detail);
}

/** @throws AppraisalError `code` unless the machine measured what was computed */
export function assertMeasured(code: AppraisalCode, name: string, expected: Uint8Array, measured: Uint8Array): void {
  if (!equalBytes(expected, measured))
    throw new AppraisalError(code, `${name} mismatch: expected=${hex(expected)}, actual=${hex(measured)}`);
}
