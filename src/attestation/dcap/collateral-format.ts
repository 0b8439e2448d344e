import { hex } from '../../lib/encoding/hex.ts';
import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import type { QuoteCollateral } from '../collateral.ts';

/** Longest accepted text; has room for a few PCK revocation lists with thousands of entries. */
const MAX_TEXT_LENGTH = 8 << 20;

/**
 * Reads the JSON form of `QuoteCollateralV3` (notes/attestation.md section 6.5): lists and signatures in hex,
 * signed documents as texts. Unknown keys are ignored. Nothing is verified.
 * @throws CollateralError COLLATERAL_ANSWER_INVALID, naming the field
 */
export function parseCollateralJson(text: string): QuoteCollateral {
  const fields = JsonFields.parse(
    text,
    'collateral',
    MAX_TEXT_LENGTH,
    (detail, options) => new CollateralError('COLLATERAL_ANSWER_INVALID', detail, options),
  );
  return {
    pckCrlIssuerChain: fields.string('pck_crl_issuer_chain'),
    rootCaCrl: fields.hex('root_ca_crl', null),
    pckCrl: fields.hex('pck_crl', null),
    tcbInfoIssuerChain: fields.string('tcb_info_issuer_chain'),
    tcbInfo: fields.string('tcb_info'),
    tcbInfoSignature: fields.hex('tcb_info_signature', 64),
    qeIdentityIssuerChain: fields.string('qe_identity_issuer_chain'),
    qeIdentity: fields.string('qe_identity'),
    qeIdentitySignature: fields.hex('qe_identity_signature', 64),
    pckCertificateChain: fields.optionalString('pck_certificate_chain'),
  };
}

/** Writes the text that `parseCollateralJson` reads. */
export function collateralJson(collateral: QuoteCollateral): string {
  return JSON.stringify({
    pck_crl_issuer_chain: collateral.pckCrlIssuerChain,
    root_ca_crl: hex(collateral.rootCaCrl),
    pck_crl: hex(collateral.pckCrl),
    tcb_info_issuer_chain: collateral.tcbInfoIssuerChain,
    tcb_info: collateral.tcbInfo,
    tcb_info_signature: hex(collateral.tcbInfoSignature),
    qe_identity_issuer_chain: collateral.qeIdentityIssuerChain,
    qe_identity: collateral.qeIdentity,
    qe_identity_signature: hex(collateral.qeIdentitySignature),
    ...(collateral.pckCertificateChain === null ? {} : { pck_certificate_chain: collateral.pckCertificateChain }),
  });
}
