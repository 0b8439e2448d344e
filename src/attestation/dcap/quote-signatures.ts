import { P256PublicKey } from '../../lib/crypto/p256-public-key.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { PKIX_OID } from '../../lib/x509/oids.ts';
import { parsePemChain } from '../../lib/x509/pem.ts';
import { pemOf } from './pck-chain.ts';
import { checkKeyBinding, checkQeReport } from './qe-report.ts';
import { checkHeader } from './quote-header.ts';
import { verifyRawP256 } from './raw-p256.ts';
import type { Quote } from '../tdx/quote.ts';
import { earliestEnd } from '../../lib/x509/time-window.ts';
import type { VerifyingKey } from '../../lib/x509/verifying-key.ts';
import { isOfOtherRoot, verifyEvidencePath } from '../evidence-path.ts';
import { lacksPckChain } from './missing-chain.ts';

const MAX_CHAIN = 8;

interface RootAndTime {
  /** Unix seconds. */
  readonly now: number;
  /** DER of the trust anchor. */
  readonly root: Uint8Array;
}

/**
 * Checks everything in a quote that needs no collateral: the certificate path to the root, the quoting enclave's
 * report, its key, and the quote's signature. Not a verdict (no TCB level, no revocation): it only decides whether to
 * fetch collateral. Of a quote without a PCK chain it checks only what anybody could have signed.
 * @throws VerificationError with the code of the first check that failed
 */
export function checkQuoteSignatures(quote: Quote, options: RootAndTime): void {
  checkHeader(quote);
  const { auth } = quote;
  if (lacksPckChain(quote)) checkKeyBinding(auth);
  else checkQeReport(auth, verifyPckPath(pemOf(auth.certification), options).key);
  checkSignedByKey(quote, P256PublicKey.from(auth.attestationKey));
}

/** Step 9 of notes/attestation.md section 6.3. @throws VerificationError QUOTE_SIGNATURE_INVALID */
export function checkSignedByKey({ signedRegion, auth }: Quote, attestationKey: P256PublicKey | null): void {
  if (attestationKey === null || !verifyRawP256(attestationKey, signedRegion, auth.signature)) {
    throw new VerificationError('QUOTE_SIGNATURE_INVALID', 'the quote is not signed by its attestation key');
  }
}

/**
 * Verifies a PCK chain up to the root, without revocation.
 * @throws VerificationError
 */
export function verifyPckPath(
  pem: string,
  { now, root }: RootAndTime,
): { readonly key: VerifyingKey; readonly validUntil: number } {
  const [leaf, ...intermediates] = parsePemChain(pem, MAX_CHAIN);
  const { leafKey, windows } = verifyEvidencePath({
    leaf: parseCertificate(leaf),
    intermediates: intermediates.map(parseCertificate),
    anchor: parseCertificate(root),
    now,
    extendedKeyUsage: PKIX_OID.serverAuth,
    revocation: null,
  });
  return { key: leafKey, validUntil: earliestEnd(windows) };
}

/**
 * No collateral fits a quote that is signed under another root, so that is the cause to name when collateral fails.
 * @throws VerificationError ISSUER_UNKNOWN, CERTIFICATE_SIGNATURE_INVALID
 */
export function assertUnderRoot({ auth }: Quote, options: RootAndTime): void {
  try {
    verifyPckPath(pemOf(auth.certification), options);
  } catch (error) {
    if (isOfOtherRoot(error) || !(error instanceof VerificationError)) throw error;
  }
}

/**
 * DER of the certificates in a quote, leaf first; none for an encrypted platform id.
 * @throws VerificationError PCK_CERTIFICATION_UNSUPPORTED, CERTIFICATE_MALFORMED
 */
export function pckChainOf(quote: Quote): Uint8Array[] {
  return lacksPckChain(quote) ? [] : parsePemChain(pemOf(quote.auth.certification), MAX_CHAIN);
}
