import { P256PublicKey } from '../../lib/crypto/p256-public-key.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import { parseCertificate } from '../../lib/x509/certificate.js';
import { PKIX_OID } from '../../lib/x509/oids.js';
import { verifyPath } from '../../lib/x509/path.js';
import { parsePemChain } from '../../lib/x509/pem.js';
import { pemOf } from './pck-chain.js';
import { checkQeReport } from './qe-report.js';
import { checkHeader } from './quote-header.js';
import { verifyRawP256 } from './raw-p256.js';
import type { Quote } from '../tdx/quote.js';

const MAX_CHAIN = 8;

/**
 * Checks everything in a quote that needs no collateral: the certificate path to the root, the quoting enclave's
 * report, its key, and the quote's signature. Not a verdict (no TCB level, no revocation): it only decides whether to
 * fetch collateral.
 * @param options.now unix seconds
 * @param options.root DER of the trust anchor
 * @throws VerificationError with the code of the first check that failed
 */
export function checkQuoteSignatures(quote: Quote, options: { readonly now: number; readonly root: Uint8Array }): void {
  checkHeader(quote);
  const { auth } = quote;
  const [leaf, ...intermediates] = pckChainOf(quote).map(parseCertificate);
  if (leaf === undefined) throw new VerificationError('PCK_CHAIN_TOO_SHORT', 'the quote carries no PCK certificate');
  const anchor = parseCertificate(options.root);
  const { leafKey } = verifyPath({
    leaf,
    intermediates,
    anchor,
    now: options.now,
    extendedKeyUsage: PKIX_OID.serverAuth,
    revocation: null,
  });
  checkQeReport(auth, leafKey);
  const attestationKey = P256PublicKey.from(auth.attestationKey);
  if (attestationKey === null || !verifyRawP256(attestationKey, quote.signedRegion, auth.signature)) {
    throw new VerificationError('QUOTE_SIGNATURE_INVALID', 'the quote is not signed by its attestation key');
  }
}

/**
 * DER of the certificates in a quote, leaf first.
 * @throws VerificationError PCK_CERTIFICATION_UNSUPPORTED, CERTIFICATE_MALFORMED
 */
export function pckChainOf({ auth }: Quote): Uint8Array[] {
  return parsePemChain(pemOf(auth.certification), MAX_CHAIN);
}
