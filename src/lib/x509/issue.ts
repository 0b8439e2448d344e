import { createHash } from 'node:crypto';
import { pointFromSpki } from '../crypto/p256-encoding.ts';
import { buildCertificate } from './build.ts';
import { dstackExtensions, type DstackExtensions } from './dstack-extensions.ts';
import { type SubjectName, subjectNameDer } from './name.ts';
import type { CertificateSigner } from './signer.ts';
import {
  authorityKeyIdentifier,
  basicConstraints,
  extendedKeyUsage,
  type ExtensionToWrite,
  KEY_USAGE,
  keyUsage,
  nameConstraints,
  subjectAltName,
  subjectConstraint,
  subjectKeyIdentifier,
} from './standard-extensions.ts';
import type { Validity } from './validity.ts';

/** The signing CA: its Name (DER) and its key. */
export interface CertificateIssuer {
  readonly nameDer: Uint8Array;
  /** The subject key identifier of its certificate. */
  readonly keyId: Uint8Array;
  readonly signer: CertificateSigner;
}

/** The variable fields of a certificate in the profile of notes/kms.md section 5. All others follow from them. */
export interface CertificateToIssue {
  readonly subject: SubjectName;
  /** SubjectPublicKeyInfo of a P-256 key, 91 bytes DER. */
  readonly spki: Uint8Array;
  readonly validity: Validity;
  /** Host names, or IP addresses as text (default none). */
  readonly subjectAltNames?: readonly string[];
  /** Dotted OIDs of key purposes (default none). */
  readonly extendedKeyUsage?: readonly string[];
  /** How many CAs may follow below it; null, the default, for an end entity. */
  readonly caPathLength?: number | null;
  /** Host names and IP addresses no certificate under this CA may have (default none). */
  readonly excludedNames?: readonly string[];
  /** In place of those: a subject that no certificate under this CA may have. */
  readonly excludedSubject?: SubjectName;
  readonly dstack: DstackExtensions;
}

/**
 * DER of the certificate. Serial and subject key identifier follow from the key, so a certificate issued again for the
 * same key differs in validity and signature alone.
 * @throws KeyMaterialError PUBLIC_KEY_INVALID, ServiceError INVALID_ARGUMENT (a name that is not ASCII), DerError (a
 *   time outside the years 1 to 9999)
 */
export function issueCertificate(certificate: CertificateToIssue, issuer: CertificateIssuer): Uint8Array {
  return buildCertificate({
    serial: serialNumber(certificate.spki),
    issuer: issuer.nameDer,
    subject: subjectNameDer(certificate.subject),
    ...certificate.validity,
    spki: certificate.spki,
    extensions: extensions(certificate, issuer),
    signer: issuer.signer,
  });
}

/** First 20 bytes of SHA-256 over the uncompressed point, the top bit cleared so that the number is positive. */
export function serialNumber(spki: Uint8Array): Uint8Array {
  const serial = createHash('sha256').update(pointFromSpki(spki)).digest().subarray(0, 20);
  serial[0] = (serial[0] ?? 0) & 0x7f;
  return serial;
}

/**
 * Extensions in the order of notes/kms.md section 5. RFC 5280 section 4.2.1.1 requires the authority key identifier in
 * all but self-signed CAs, and strict validators such as Python's enforce that.
 */
function extensions(certificate: CertificateToIssue, issuer: CertificateIssuer): ExtensionToWrite[] {
  const { spki, dstack, caPathLength = null, excludedSubject } = certificate;
  const { subjectAltNames = [], extendedKeyUsage: purposes = [], excludedNames = [] } = certificate;
  const isCa = caPathLength !== null;
  const usage = keyUsage(
    isCa ? KEY_USAGE.digitalSignature | KEY_USAGE.keyCertSign | KEY_USAGE.crlSign : KEY_USAGE.digitalSignature,
  );
  const isRoot = isCa && Buffer.compare(keyIdentifier(spki), issuer.keyId) === 0;
  return [
    ...(isRoot ? [] : [authorityKeyIdentifier(issuer.keyId)]),
    ...(subjectAltNames.length === 0 ? [] : [subjectAltName(subjectAltNames)]),
    usage,
    ...(purposes.length === 0 ? [] : [extendedKeyUsage(purposes)]),
    ...(isCa ? [subjectKeyIdentifier(keyIdentifier(spki)), basicConstraints(true, caPathLength)] : []),
    ...(excludedNames.length === 0 ? [] : [nameConstraints(excludedNames)]),
    ...(excludedSubject === undefined ? [] : [subjectConstraint(subjectNameDer(excludedSubject))]),
    ...dstackExtensions(dstack),
  ];
}

/** First 20 bytes of SHA-256 over the SubjectPublicKeyInfo. */
export function keyIdentifier(spki: Uint8Array): Uint8Array {
  return createHash('sha256').update(spki).digest().subarray(0, 20);
}
