import { TAG } from '../encoding/der.ts';
import { contextConstructed, type DerPart, integer, nested, oid, sequence, time } from '../encoding/der-write.ts';
import { type ExtensionToWrite, nestedExtension } from './standard-extensions.ts';
import type { CertificateSigner } from './signer.ts';
import type { Validity } from './validity.ts';

/** A certificate to be built, field by field; nothing is added or reordered. */
export interface CertificateToBuild extends Validity {
  /** Unsigned big-endian serial number; leading zeros are dropped. */
  readonly serial: Uint8Array;
  /** Name, DER. */
  readonly issuer: Uint8Array;
  /** Name, DER. */
  readonly subject: Uint8Array;
  /** SubjectPublicKeyInfo, DER. */
  readonly spki: Uint8Array;
  readonly extensions: readonly ExtensionToWrite[];
  readonly signer: CertificateSigner;
}

/** A revocation list to be built. */
export interface CrlToBuild {
  /** Name, DER. */
  readonly issuer: Uint8Array;
  /** Unix seconds. */
  readonly thisUpdate: number;
  /** Unix seconds. */
  readonly nextUpdate: number;
  /** Unsigned big-endian serials and revocation times in unix seconds. */
  readonly revoked: readonly { readonly serial: Uint8Array; readonly date: number }[];
  readonly extensions: readonly ExtensionToWrite[];
  readonly signer: CertificateSigner;
}

const VERSION_3 = contextConstructed(0, integer(2));
const NO_UNUSED_BITS = Uint8Array.of(0);

/** DER of an X.509 v3 certificate (RFC 5280 section 4.1). @throws DerError for a time outside the years 1 to 9999 */
export function buildCertificate(certificate: CertificateToBuild): Uint8Array {
  const { serial, issuer, subject, notBefore, notAfter, spki, extensions, signer } = certificate;
  const tbs = sequence(
    VERSION_3,
    integer(serial),
    algorithm(signer),
    issuer,
    nested(TAG.sequence, time(notBefore), time(notAfter)),
    subject,
    spki,
    ...extensionsField(3, extensions),
  );
  return signed(tbs, signer);
}

/**
 * DER of an X.509 v2 revocation list (RFC 5280 section 5.1).
 * @throws DerError for a time outside the years 1 to 9999
 */
export function buildCrl(list: CrlToBuild): Uint8Array {
  const { issuer, thisUpdate, nextUpdate, revoked, extensions, signer } = list;
  const tbs = sequence(
    integer(1),
    algorithm(signer),
    issuer,
    time(thisUpdate),
    time(nextUpdate),
    ...(revoked.length === 0
      ? []
      : [sequence(...revoked.map(({ serial, date }) => sequence(integer(serial), time(date))))]),
    ...extensionsField(0, extensions),
  );
  return signed(tbs, signer);
}

/** [n] EXPLICIT Extensions, left out when there are none. */
function extensionsField(n: number, extensions: readonly ExtensionToWrite[]): DerPart[] {
  return extensions.length === 0 ? [] : [nested(0xa0 | n, nested(TAG.sequence, ...extensions.map(nestedExtension)))];
}

function algorithm({ algorithmOid }: CertificateSigner): DerPart {
  return nested(TAG.sequence, oid(algorithmOid));
}

function signed(tbs: Uint8Array, signer: CertificateSigner): Uint8Array {
  return sequence(tbs, algorithm(signer), nested(TAG.bitString, NO_UNUSED_BITS, signer.sign(tbs)));
}
