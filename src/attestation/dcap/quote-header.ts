import { hex } from '../../lib/encoding/hex.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { type Quote, TEE_TYPE_SGX, TEE_TYPE_TDX } from '../tdx/quote.ts';

/** Vendor id of Intel's quoting enclaves. */
const INTEL_QE_VENDOR_ID = '939a7233f79c4ca9940a0db3957f0607';

/**
 * Checks that this kind of quote is supported: step 1 of notes/attestation.md section 6.3.
 * @returns the TEE that made the quote; header and body agree on it
 * @throws VerificationError QUOTE_VENDOR_UNKNOWN, QUOTE_TEE_TYPE_UNSUPPORTED, QUOTE_VERSION_NOT_FOR_TEE,
 *   QUOTE_BODY_NOT_FOR_TEE
 */
export function checkHeader({ header, report }: Quote): 'tdx' | 'sgx' {
  const { version, teeType, qeVendorId } = header;
  if (hex(qeVendorId) !== INTEL_QE_VENDOR_ID)
    throw new VerificationError('QUOTE_VENDOR_UNKNOWN', 'unknown QE vendor id');
  if (teeType !== TEE_TYPE_SGX && teeType !== TEE_TYPE_TDX) {
    throw new VerificationError(
      'QUOTE_TEE_TYPE_UNSUPPORTED',
      `TEE type 0x${teeType.toString(16)} is neither SGX nor TDX`,
    );
  }
  const tee = teeType === TEE_TYPE_SGX ? 'sgx' : 'tdx';
  if ((tee === 'sgx') !== (version === 3)) {
    const rule = tee === 'sgx' ? 'SGX TEE quote must have version 3' : 'TDX TEE quote must have version 4 or 5';
    throw new VerificationError('QUOTE_VERSION_NOT_FOR_TEE', `${rule}, not ${version}`);
  }
  if ((report.kind === 'sgx') !== (tee === 'sgx')) {
    throw new VerificationError(
      'QUOTE_BODY_NOT_FOR_TEE',
      'the body of the quote is of another TEE than its header says',
    );
  }
  return tee;
}
