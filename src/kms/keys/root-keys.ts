import type { P256Key } from '../../lib/crypto/p256.ts';
import type { K256Key } from '../../lib/crypto/sign-message.ts';
import type { CertificateAuthority } from '../../lib/x509/certificate-authority.ts';

/** The root keys of one epoch (spec/key-release.md section 2). */
export interface RootEpoch {
  readonly rootCaKey: P256Key;
  readonly k256: K256Key;
  /** The CA with the certificate that GetTempCaCert and GetAppKey return. */
  readonly rootCa: CertificateAuthority;
  /** Evidence of the machine that made the keys, if known. */
  readonly attestation?: Uint8Array | undefined;
}

/** The keys and certificates of a running KMS. Certificates may be renewed, keys never change. */
export interface RootKeys extends RootEpoch {
  /** Public by design: it lets clients pass TLS client authentication and proves nothing (notes/kms.md section 10). */
  readonly tmpCaKey: P256Key;
  readonly rpcKey: P256Key;
  /** The CA with the certificate that GetTempCaCert returns. */
  readonly tmpCa: CertificateAuthority;
}
