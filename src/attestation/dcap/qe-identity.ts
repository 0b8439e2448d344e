import { type DocumentHeader, type IsvTcbLevel, parseDocument, parseIsvLevels } from './tcb-info.ts';

/** Intel's requirements for a quoting enclave (notes/attestation.md section 6.5). */
export interface QeIdentity extends DocumentHeader {
  /** The four hex bytes read as a little-endian number, as in the report. */
  readonly miscSelect: number;
  readonly miscSelectMask: number;
  /** 16 bytes each. */
  readonly attributes: Uint8Array;
  readonly attributesMask: Uint8Array;
  /** 32 bytes. */
  readonly mrSigner: Uint8Array;
  readonly isvProdId: number;
  /** In the published order; the first level that matches counts. */
  readonly tcbLevels: readonly IsvTcbLevel[];
}

/**
 * Reads the signed text; unknown fields are ignored, an unknown TCB status is an error.
 * @throws VerificationError QE_IDENTITY_MALFORMED
 */
export function parseQeIdentity(text: string): QeIdentity {
  const [header, fields] = parseDocument(text, 'enclaveIdentity', 'QE_IDENTITY_MALFORMED');
  return {
    ...header,
    miscSelect: Buffer.from(fields.hex('miscselect', 4)).readUInt32LE(),
    miscSelectMask: Buffer.from(fields.hex('miscselectMask', 4)).readUInt32LE(),
    attributes: fields.hex('attributes', 16),
    attributesMask: fields.hex('attributesMask', 16),
    mrSigner: fields.hex('mrsigner', 32),
    isvProdId: fields.integer('isvprodid', 0xffff),
    tcbLevels: parseIsvLevels(fields),
  };
}
