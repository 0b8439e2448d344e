import type { CollateralRequest } from '../../attestation/collateral.ts';
import { SNP_PRODUCTS, type SnpProduct } from '../../attestation/sev-snp/product.ts';
import { parseQuote, type Quote } from '../../attestation/tdx/quote.ts';
import { decodeAttestation } from '../../attestation/wire/decode.ts';
import { readEnum } from '../../lib/encoding/enum.ts';
import { readHex } from '../../lib/encoding/hex.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { readEvidence } from '../../attestation/forms/read-evidence.ts';
import { readOption } from '../command-io.ts';

/**
 * The quote in a file of evidence.
 * @throws VerifyInputError for evidence that has none; VerificationError
 */
export function quoteIn(file: Uint8Array): Quote {
  const { kind, bytes } = readEvidence(file);
  const platform = kind === 'attestation' ? decodeAttestation(bytes).platform : null;
  if (kind === 'quote') return parseQuote(bytes);
  if (platform?.kind === 'tdx' || platform?.kind === 'gcp-tdx') return parseQuote(platform.quote);
  throw new VerifyInputError('USAGE', 'evidence of this kind needs no DCAP collateral');
}

/**
 * Parses the options of the command line.
 * @throws VerifyInputError USAGE
 */
export function wantedByName(fmspc: string, ca: string, tee: string): CollateralRequest {
  return {
    fmspc: readOption('--fmspc', () => readHex(fmspc, 6)),
    ca: readOption('--ca', () => readEnum(ca, ['processor', 'platform'])),
    tee: readOption('--tee', () => readEnum(tee, ['tdx', 'sgx'])),
  };
}

/** Identifies the certificates of an AMD chip at a state of its firmware. */
export interface WantedChip {
  readonly product: SnpProduct;
  /** CHIP_ID, 64 bytes, and REPORTED_TCB, 8 bytes, as in a report. */
  readonly chipId: Uint8Array;
  readonly reportedTcb: Uint8Array;
}

/**
 * Parses the options of the command line.
 * @throws VerifyInputError USAGE
 */
export function wantedChip(product: string, chipId: string, tcb: string): WantedChip {
  return {
    product: readOption('--snp-product', () => readEnum(product, SNP_PRODUCTS)),
    chipId: readOption('--chip-id', () => readHex(chipId, 64)),
    reportedTcb: readOption('--tcb', () => readHex(tcb, 8)),
  };
}
