import type { GetTlsKeyArgs } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import type { WantedCertificate } from '../../client/cert-signer.ts';

/** The fields that requests for a certificate have in both generations of the guest API. */
type CertificateMessage = Omit<GetTlsKeyArgs, '$typeName' | 'withAppInfo'> & { readonly withAppInfo?: boolean };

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
