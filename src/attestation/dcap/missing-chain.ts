// Quotes of certification types 2 and 3 have an encrypted platform id (PPID) in place of their PCK chain. No signature
// covers that id, and it differs each time it is encrypted. So it only helps to find a chain: a chain belongs to a
// quote when its key signed the QE report.
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { unlessRefused, VerificationError } from '../../lib/errors/verification-error.ts';
import { publicKeyOf } from '../../lib/x509/path.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import type { PckChainRequest } from '../collateral.ts';
import type { Quote } from '../tdx/quote.ts';
import { PCK_CHAIN } from '../tdx/quote-auth.ts';
import { verifyRawP256 } from './raw-p256.ts';
import { readChain } from './signed-document.ts';

/** Without that library a host signs with a key that Intel has usually not certified, so no lookup helps. */
export const INSTALL_PROVIDER =
  "install Intel's quote provider library on the host, and name a PCCS in its /etc/sgx_default_qcnl.conf";

/** Bytes of the encrypted PPID by certification type: RSA-2048 and RSA-3072. */
const PPID_LENGTHS: Readonly<Record<number, number>> = { 2: 256, 3: 384 };
/** CPUSVN, PCESVN and PCE ID follow it. */
const TRAILER_LENGTH = 20;
/** Chains that are tried for one quote. A host has one for each version of its firmware. */
export const MAX_CHAINS_OF_HOST = 32;
/** Characters of a chain. Intel's have under 4,000. */
export const MAX_CHAIN_LENGTH = 16_384;

/** True for a quote whose PCK chain must come from elsewhere. */
export function lacksPckChain({ auth }: Quote): boolean {
  return PPID_LENGTHS[auth.certification.type] !== undefined;
}

/** For a quote that `lacksPckChain`. @throws VerificationError QUOTE_MALFORMED */
export function pckChainRequestOf({ header, auth }: Quote): PckChainRequest {
  const { type, data } = auth.certification;
  const at = PPID_LENGTHS[type] ?? 0;
  if (data.length < at + TRAILER_LENGTH)
    throw new VerificationError(
      'QUOTE_MALFORMED',
      `certification data of type ${type} have ${data.length} bytes instead of ${at + TRAILER_LENGTH}`,
    );
  const field = (bytes: Uint8Array, from: number, to: number): string => hex(bytes.subarray(from, to)).toUpperCase();
  return {
    qeId: field(header.userData, 0, 16),
    encryptedPpid: field(data, 0, at),
    cpuSvn: field(data, at, at + 16),
    pceSvn: field(data, at + 16, at + 18),
    pceId: field(data, at + 18, at + 20),
    // Copies, because a view would take the whole evidence to another thread.
    qeReport: new Uint8Array(auth.qeReport.raw),
    qeReportSignature: new Uint8Array(auth.qeReportSignature),
  };
}

/** Identifies the PCK key of a request: only one machine can have made these bytes. */
export function signedReportKey(qeReport: Uint8Array, signature: Uint8Array): string {
  return Buffer.concat([qeReport, signature]).toString('latin1');
}

/** Bounds of a `BoundedMap` by `signedReportKey`. */
export const CHAINS_BY_REPORT = { capacity: 1024, maxKeyLength: 384 + 64 };

/**
 * The certificates of a PEM text and nothing else. Nothing is verified.
 * @throws CollateralError COLLATERAL_ANSWER_INVALID
 */
export function plainChain(pem: string): string {
  if (pem.length > MAX_CHAIN_LENGTH)
    throw new CollateralError('COLLATERAL_ANSWER_INVALID', `a PCK chain has more than ${MAX_CHAIN_LENGTH} characters`);
  try {
    return readChain(pem, 'PCK')
      .map(({ raw }) => certificatePem(raw))
      .join('');
  } catch (cause) {
    throw new CollateralError('COLLATERAL_ANSWER_INVALID', 'a PCK chain is not certificates in PEM', { cause });
  }
}

/** True when the key of the chain's first certificate signed the QE report. The chain itself is not verified. */
export function isChainOf({ qeReport, qeReportSignature }: PckChainRequest, pem: string): boolean {
  return (
    unlessRefused(() => verifyRawP256(publicKeyOf(readChain(pem, 'PCK')[0]), qeReport, qeReportSignature)) === true
  );
}

/**
 * The chain that a source gave for a request, as `plainChain`. It is yet to be verified up to the root.
 * @throws VerificationError PCK_CERTIFICATION_UNSUPPORTED for none; CollateralError for that of another machine
 */
export function ownChain(request: PckChainRequest, given: string | null): string {
  if (given === null)
    throw new VerificationError(
      'PCK_CERTIFICATION_UNSUPPORTED',
      'the quote has an encrypted platform id in place of its PCK certificate, and the collateral has no certificate ' +
        `for it: ${INSTALL_PROVIDER}`,
    );
  const pem = plainChain(given);
  if (isChainOf(request, pem)) return pem;
  throw new CollateralError(
    'COLLATERAL_REJECTED',
    'the quote carries no PCK certificate, and the one in the collateral is of another machine, or of other firmware ' +
      `of this one: ${INSTALL_PROVIDER}`,
  );
}

/** The quote as if it carried the chain. */
export function withPckChain(quote: Quote, pem: string): Quote {
  return { ...quote, auth: { ...quote.auth, certification: { type: PCK_CHAIN, data: Buffer.from(pem, 'latin1') } } };
}
