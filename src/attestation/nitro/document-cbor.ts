import { CborError, type CborValue, decodeCbor } from '../../lib/encoding/cbor.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';

/** @throws VerificationError NSM_DOCUMENT_MALFORMED, always. */
export function malformedDocument(what: string, options?: { readonly cause?: unknown }): never {
  throw new VerificationError('NSM_DOCUMENT_MALFORMED', `malformed attestation document: ${what}`, options);
}

/** Decodes a document or a part of one. @throws VerificationError NSM_DOCUMENT_MALFORMED */
export function documentCbor(bytes: Uint8Array): CborValue {
  try {
    return decodeCbor(bytes);
  } catch (error) {
    // Replaces the decoder's error: as a cause it would repeat its text in answers.
    if (error instanceof CborError) malformedDocument(error.message, { cause: error.cause });
    throw error;
  }
}
