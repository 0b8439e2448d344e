// Certificates and revocation lists written by a library, so that tests of our own code depend on none of it.
import { constants, createHash, createPrivateKey, createPublicKey, type KeyObject, sign } from 'node:crypto';
import { AsnConvert, OctetString } from '@peculiar/asn1-schema';
import * as asn1 from '@peculiar/asn1-x509';
import { bitString, contextConstructed, integer, nothing, octetString, oid, sequence } from './der.ts';

/** A key pair that is the same in every run. */
export function testKey(label: string): KeyObject {
  const scalar = createHash('sha256').update(`test key ${label}`).digest();
  // SEC1 ECPrivateKey without the optional public key, which the importer computes.
  const der = sequence(integer(1), octetString(scalar), contextConstructed(0, oid('1.2.840.10045.3.1.7')));
  return createPrivateKey({ key: Buffer.from(der), format: 'der', type: 'sec1' });
}

/** x‖y, 64 bytes. */
export function rawPoint(key: KeyObject): Uint8Array {
  const { x = '', y = '' } = createPublicKey(key).export({ format: 'jwk' });
  return new Uint8Array(Buffer.concat([Buffer.from(x, 'base64url'), Buffer.from(y, 'base64url')]));
}

export interface TestExtension {
  readonly oid: string;
  /** Content of extnValue. */
  readonly value: Uint8Array;
  readonly critical?: boolean;
}

export const extension = {
  ca: (pathLenConstraint?: number): TestExtension => ({
    oid: asn1.id_ce_basicConstraints,
    critical: true,
    value: der(
      new asn1.BasicConstraints({ cA: true, ...(pathLenConstraint === undefined ? {} : { pathLenConstraint }) }),
    ),
  }),
  keyUsage: (bits: number): TestExtension => ({
    oid: asn1.id_ce_keyUsage,
    critical: true,
    value: bitString(Uint8Array.of(bits), 1),
  }),
  eku: (...usages: string[]): TestExtension => ({
    oid: asn1.id_ce_extKeyUsage,
    value: der(new asn1.ExtendedKeyUsage(usages)),
  }),
};

export interface TestIssuer {
  readonly subject: string;
  readonly key: KeyObject;
}

export interface TestCertificate extends TestIssuer {
  readonly der: Uint8Array;
}

export interface CertificateOptions extends TestIssuer {
  /** Signs the certificate; by default it is self-signed. */
  readonly issuer?: TestIssuer;
  readonly serial?: number;
  readonly notBefore?: number;
  readonly notAfter?: number;
  readonly extensions?: readonly TestExtension[];
  /** Replaces the AlgorithmIdentifier that belongs to the issuer's key. */
  readonly identifier?: Uint8Array;
}

export function certificate(options: CertificateOptions): TestCertificate {
  const { subject, key, issuer = options, serial = 42, extensions = [] } = options;
  const { identifier = identifierOf(issuer.key) } = options;
  const { notBefore = 1_577_836_800, notAfter = 4_102_444_800 } = options;
  const spki = createPublicKey(key).export({ type: 'spki', format: 'der' });
  const tbs = new asn1.TBSCertificate({
    version: asn1.Version.v3,
    serialNumber: serialNumber(serial),
    signature: AsnConvert.parse(identifier, asn1.AlgorithmIdentifier),
    issuer: name(issuer.subject),
    validity: new asn1.Validity({ notBefore: date(notBefore), notAfter: date(notAfter) }),
    subject: name(subject),
    subjectPublicKeyInfo: AsnConvert.parse(spki, asn1.SubjectPublicKeyInfo),
    ...(extensions.length === 0 ? {} : { extensions: new asn1.Extensions(extensions.map(written)) }),
  });
  return { subject, key, der: signed(der(tbs), identifier, issuer.key) };
}

export interface CrlOptions {
  readonly issuer: TestIssuer;
  readonly thisUpdate?: number;
  readonly nextUpdate?: number | null;
  readonly revoked?: readonly number[];
  readonly extensions?: readonly TestExtension[] | null;
  readonly entryExtensions?: readonly TestExtension[];
  readonly version?: asn1.Version;
}

export function crl(options: CrlOptions): Uint8Array {
  const { issuer, thisUpdate = 1_577_836_800, nextUpdate = 4_102_444_800, revoked = [] } = options;
  const identifier = identifierOf(issuer.key);
  const { version = asn1.Version.v2, entryExtensions = [] } = options;
  const { extensions = [{ oid: asn1.id_ce_cRLNumber, value: integer(1) }] } = options;
  const entries = revoked.map(
    (serial) =>
      new asn1.RevokedCertificate({
        userCertificate: serialNumber(serial),
        revocationDate: new asn1.Time(date(1_600_000_000)),
        ...(entryExtensions.length === 0 ? {} : { crlEntryExtensions: entryExtensions.map(written) }),
      }),
  );
  const tbs = new asn1.TBSCertList({
    version,
    signature: AsnConvert.parse(identifier, asn1.AlgorithmIdentifier),
    issuer: name(issuer.subject),
    thisUpdate: new asn1.Time(date(thisUpdate)),
    ...(nextUpdate === null ? {} : { nextUpdate: new asn1.Time(date(nextUpdate)) }),
    ...(entries.length === 0 ? {} : { revokedCertificates: entries }),
    ...(extensions === null ? {} : { crlExtensions: extensions.map(written) }),
  });
  return signed(der(tbs), identifier, issuer.key);
}

/** Name with one UTF8String common name, DER. */
export const nameDer = (commonName: string): Uint8Array => der(name(commonName));

export function pem(...certificates: readonly Pick<TestCertificate, 'der'>[]): string {
  return certificates
    .map(
      ({ der: bytes }) =>
        `-----BEGIN CERTIFICATE-----\n${Buffer.from(bytes)
          .toString('base64')
          .replace(/(.{64})/g, '$1\n')}\n-----END CERTIFICATE-----\n`,
    )
    .join('');
}

const der = (value: object): Uint8Array => new Uint8Array(AsnConvert.serialize(value));
const date = (unixSeconds: number): Date => new Date(unixSeconds * 1000);

function name(commonName: string): asn1.Name {
  const value = new asn1.AttributeValue({ utf8String: commonName });
  const attribute = new asn1.AttributeTypeAndValue({ type: '2.5.4.3', value });
  return new asn1.Name([new asn1.RelativeDistinguishedName([attribute])]);
}

/** Content of the INTEGER. */
function serialNumber(serial: number): ArrayBuffer {
  return integer(serial).slice(2).buffer as ArrayBuffer;
}

function written({ oid: extnID, critical = false, value }: TestExtension): asn1.Extension {
  return new asn1.Extension({ extnID, critical, extnValue: new OctetString(value) });
}

/** AlgorithmIdentifier of RSASSA-PSS as encoded by AMD, with a salt of `salt` octets. */
export function pssIdentifier(salt = 48): Uint8Array {
  const sha384 = sequence(oid('2.16.840.1.101.3.4.2.2'), nothing());
  const mgf1 = sequence(oid('1.2.840.113549.1.1.8'), sha384);
  const parameters = [sha384, mgf1, integer(salt), integer(1)].map((each, i) => contextConstructed(i, each));
  return sequence(oid('1.2.840.113549.1.1.10'), sequence(...parameters));
}

/** ECDSA on P-256 and P-384, RSASSA-PSS with SHA-384 for RSA. */
function identifierOf({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): Uint8Array {
  if (asymmetricKeyType === 'rsa') return pssIdentifier();
  return sequence(
    oid(asymmetricKeyDetails?.namedCurve === 'secp384r1' ? '1.2.840.10045.4.3.3' : '1.2.840.10045.4.3.2'),
  );
}

function signed(tbs: Uint8Array, identifier: Uint8Array, key: KeyObject): Uint8Array {
  const hash = key.asymmetricKeyDetails?.namedCurve === 'prime256v1' ? 'sha256' : 'sha384';
  const pss = { key, padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 48 };
  return sequence(tbs, identifier, bitString(sign(hash, tbs, key.asymmetricKeyType === 'rsa' ? pss : key)));
}
