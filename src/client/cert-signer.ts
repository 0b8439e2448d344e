import type { Attestation } from '../attestation/evidence/attestation.ts';
import type { P256Key } from '../lib/crypto/p256.ts';
import type { CsrConfig } from '../lib/x509/csr.ts';

/** The contents of a certificate that an application requests. */
export interface WantedCertificate extends Pick<CsrConfig, 'serverAuth' | 'clientAuth' | 'notBefore' | 'notAfter'> {
  /** Common name; may be empty. */
  readonly subject: string;
  /** Host names, or IP addresses as text. */
  readonly altNames: readonly string[];
  /** Embed the instance's attestation, bound to the key. */
  readonly embedQuote: boolean;
  readonly embedAppInfo: boolean;
}

export interface CertificateRequest extends WantedCertificate {
  readonly key: P256Key;
  /** Makes full evidence over the key (`ratls-cert`). A hardware quote is made only when the signer calls it. */
  readonly attest: () => Promise<Attestation>;
  /** For that evidence, where the certificate is to get keys from a KMS. */
  readonly proof?: Uint8Array | null;
}

/** All in PEM. */
export interface SignedChain {
  /** Leaf first, root last. */
  readonly certificateChain: string[];
  /** The anchor under which only the KMS verifies; "" where the signer has given none. */
  readonly kmsServerCa: string;
}

/** Port: signs the application's certificates, with the application's own CA or by asking the KMS. */
export interface CertSigner {
  /** @throws ServiceError for what the signer refuses, EvidenceSourceError from `attest` */
  sign(request: CertificateRequest, signal?: AbortSignal): Promise<SignedChain>;
}
