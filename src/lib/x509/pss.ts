import { children, DerError, type DerNode, expectTag, oidText, readDer, TAG } from '../encoding/der.js';
import { orNull } from '../errors/base.js';

/** RSASSA-PSS (RFC 8017 appendix A.2.3). */
export const RSASSA_PSS = '1.2.840.113549.1.1.10';

const SHA384 = '2.16.840.1.101.3.4.2.2';
const MGF1 = '1.2.840.113549.1.1.8';
const SALT_LENGTH = 48;
const TRAILER_FIELD = 1;

/**
 * True for an AlgorithmIdentifier (DER) of RSASSA-PSS with SHA-384, MGF1 with SHA-384, 48 octets of salt and the only
 * trailer defined. TEE vendors use no other parameters (notes/attestation.md section 5.6), so any others give false, as
 * does malformed input.
 */
export function isPssSha384(algorithm: Uint8Array): boolean {
  const matches = orNull(DerError, () => {
    const [oid, parameters] = children(readDer(algorithm, TAG.sequence), 2);
    return oidText(oid) === RSASSA_PSS && parameters !== undefined && areSha384(parameters);
  });
  return matches === true;
}

/** The trailer field is often written although it has its default value. */
function areSha384(parameters: DerNode): boolean {
  const [hash, mask, salt, trailer] = children(expectTag(parameters, TAG.sequence), 4);
  const [mgf, maskHash] = children(readDer(expectTag(mask, 0xa1).value, TAG.sequence), 2);
  return (
    isSha384(readDer(expectTag(hash, 0xa0).value)) &&
    oidText(mgf) === MGF1 &&
    isSha384(maskHash) &&
    smallInteger(expectTag(salt, 0xa2)) === SALT_LENGTH &&
    (trailer === undefined || smallInteger(expectTag(trailer, 0xa3)) === TRAILER_FIELD)
  );
}

/** Accepts the parameter NULL, or none (RFC 4055 section 2.1 allows both). */
function isSha384(algorithm: DerNode | undefined): boolean {
  const [oid, parameter] = children(expectTag(algorithm, TAG.sequence), 2);
  return oidText(oid) === SHA384 && (parameter === undefined || expectTag(parameter, TAG.null).value.length === 0);
}

function smallInteger({ value }: DerNode): number | null {
  const { value: octets } = readDer(value, TAG.integer);
  return octets.length === 1 ? (octets[0] ?? null) : null;
}
