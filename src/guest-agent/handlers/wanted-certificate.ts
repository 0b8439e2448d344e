import type { WantedCertificate } from '../../client/cert-signer.js';

/** The fields that requests for a certificate have in both generations of the guest API. */
interface CertificateMessage {
  readonly subject: string;
  readonly altNames: readonly string[];
  readonly usageRaTls: boolean;
  readonly usageServerAuth: boolean;
  readonly usageClientAuth: boolean;
  readonly notBefore?: bigint | undefined;
  readonly notAfter?: bigint | undefined;
  readonly withAppInfo?: boolean;
}

export function wantedCertificate(request: CertificateMessage): WantedCertificate {
  return {
    subject: request.subject,
    altNames: request.altNames,
    serverAuth: request.usageServerAuth,
    clientAuth: request.usageClientAuth,
    embedQuote: request.usageRaTls,
    embedAppInfo: request.withAppInfo ?? false,
    notBefore: request.notBefore ?? null,
    notAfter: request.notAfter ?? null,
  };
}
