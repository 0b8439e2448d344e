import type { Row } from './row.ts';

/** Why the vendors' collateral cannot be used. */
export const COLLATERAL = [
  {
    codes: ['COLLATERAL_UNAVAILABLE', 'COLLATERAL_ANSWER_INVALID'],
    text: 'No service delivered the collateral. Check the network, the proxy and `core.attestation.urls`. Against the next outage, add a second service or a [cache](docs/guides/collateral.md#without-a-network). If `error` says that the quote carries no PCK certificate, see [such hosts](docs/guides/collateral.md#hosts-whose-quotes-carry-no-certificate)',
  },
  {
    codes: [
      'COLLATERAL_REJECTED',
      'TCB_INFO_EXPIRED',
      'TCB_INFO_NOT_YET_VALID',
      'QE_IDENTITY_EXPIRED',
      'QE_IDENTITY_NOT_YET_VALID',
      'CRL_EXPIRED',
      'OCSP_EXPIRED',
      'OCSP_NOT_YET_VALID',
    ],
    text: "The collateral failed verification, is not valid at this time, or has another machine's PCK certificate. Check this server's clock, then renew the collateral or change the service",
  },
  {
    codes: [
      'TCB_INFO_MALFORMED',
      'TCB_INFO_CHAIN_TOO_SHORT',
      'TCB_INFO_SIGNATURE_INVALID',
      'TCB_INFO_NOT_FOR_TEE',
      'TCB_COMPONENT_COUNT',
      'QE_IDENTITY_MALFORMED',
      'QE_IDENTITY_CHAIN_TOO_SHORT',
      'QE_IDENTITY_SIGNATURE_INVALID',
      'QE_IDENTITY_NOT_FOR_TEE',
      'FMSPC_MISMATCH',
      'TDX_MODULE_MISSING',
      'CRL_MALFORMED',
      'CRL_NOT_FOUND',
      'CRL_SIGNATURE_INVALID',
      'CRL_SIGNER_NOT_ALLOWED',
      'OCSP_MALFORMED',
      'OCSP_NOT_FOR_CERTIFICATE',
      'OCSP_SIGNATURE_INVALID',
      'OCSP_SIGNER_NOT_ALLOWED',
    ],
    text: 'The collateral is damaged, or is for another platform. Fetch it again',
  },
] as const satisfies readonly Row[];
