import { verify } from 'node:crypto';
import { P256PublicKey } from '../../lib/crypto/p256-public-key.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import type { VerifyingKey } from '../../lib/x509/verifying-key.js';
import type { SnpReport } from './report.js';

/** @throws VerificationError PUBLIC_KEY_UNSUPPORTED, SNP_SIGNATURE_INVALID */
export function checkSignature({ signedRegion, signature }: SnpReport, key: VerifyingKey): void {
  if (key instanceof P256PublicKey || key.asymmetricKeyDetails?.namedCurve !== 'secp384r1')
    throw new VerificationError('PUBLIC_KEY_UNSUPPORTED', 'the amd sev-snp signing key is not on P-384');
  if (verify('sha384', signedRegion, { key, dsaEncoding: 'ieee-p1363' }, signature)) return;
  throw new VerificationError(
    'SNP_SIGNATURE_INVALID',
    'the amd sev-snp report is not signed by the key its certificates are for',
  );
}
