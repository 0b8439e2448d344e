import type { QuoteCollateral } from '../../../src/attestation/collateral.ts';
import { signedBody } from '../../../src/attestation/dcap/answers-of-collateral.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { DEVELOPMENT_MACHINE } from '../../../src/simulator/tdx/tdx-machine.ts';

export interface PccsAnswer {
  readonly status: 200 | 400 | 404;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

const JSON_TYPE = 'application/json';
/** The only PCK CA is of class platform, but some clients ask for `processor` whatever the quote says. */
const PCK_CAS: ReadonlySet<string> = new Set(['platform', 'processor']);

/**
 * The answer of a PCCS for the development machine to a GET of `target` (path and query), for an HTTP server to send
 * (notes/attestation.md section 6.6). Old guests ask for the `/sgx/` forms of the TDX documents.
 */
export function pccsAnswer(collateral: QuoteCollateral, target: string): PccsAnswer {
  const question = /^([^?]*)(?:\?(.*))?$/s.exec(target);
  const query = new URLSearchParams(question?.[2] ?? '');
  switch (question?.[1]) {
    case '/sgx/certification/v4/pckcrl':
      return PCK_CAS.has(query.get('ca') ?? '') && query.get('encoding') === 'der'
        ? ok('application/pkix-crl', collateral.pckCrl, { 'SGX-PCK-CRL-Issuer-Chain': collateral.pckCrlIssuerChain })
        : refusal(400, 'ca must be platform or processor, encoding der');
    case '/sgx/certification/v4/rootcacrl':
      return ok('text/plain', Buffer.from(hex(collateral.rootCaCrl), 'latin1'));
    case '/tdx/certification/v4/tcb':
    case '/sgx/certification/v4/tcb':
      return query.get('fmspc')?.toLowerCase() === hex(DEVELOPMENT_MACHINE.fmspc)
        ? ok(JSON_TYPE, signedBody('tcbInfo', collateral.tcbInfo, collateral.tcbInfoSignature), {
            'TCB-Info-Issuer-Chain': collateral.tcbInfoIssuerChain,
            'SGX-TCB-Info-Issuer-Chain': collateral.tcbInfoIssuerChain, // the older name, which some clients still ask for
          })
        : refusal(404, 'no TCB info for this FMSPC');
    case '/tdx/certification/v4/qe/identity':
    case '/sgx/certification/v4/qe/identity':
      return ok(JSON_TYPE, signedBody('enclaveIdentity', collateral.qeIdentity, collateral.qeIdentitySignature), {
        'SGX-Enclave-Identity-Issuer-Chain': collateral.qeIdentityIssuerChain,
      });
    default:
      return refusal(404, 'not found');
  }
}

function ok(contentType: string, body: Uint8Array, chains: Readonly<Record<string, string>> = {}): PccsAnswer {
  const encoded = Object.entries(chains).map(([name, pem]) => [name, encodeURIComponent(pem)] as const);
  return { status: 200, headers: { 'Content-Type': contentType, ...Object.fromEntries(encoded) }, body };
}

function refusal(status: 400 | 404, text: string): PccsAnswer {
  return { status, headers: { 'Content-Type': 'text/plain' }, body: Buffer.from(text, 'utf8') };
}
