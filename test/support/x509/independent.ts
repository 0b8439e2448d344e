// Certificates as @peculiar/x509 writes them, which shares no code with ours.
// oxlint-disable-next-line import/no-unassigned-import -- `@peculiar/x509` needs `Reflect` to have it
import 'reflect-metadata';
import { AsnConvert, OctetString } from '@peculiar/asn1-schema';
import { GeneralName, GeneralSubtree, GeneralSubtrees, NameConstraints } from '@peculiar/asn1-x509';
import * as x509 from '@peculiar/x509';

const DSTACK = '1.3.6.1.4.1.62397.1';

/** The fields of a certificate. */
export interface Statement {
  /** Attributes in their order, e.g. `{ O: 'Dstack', CN: 'Dstack KMS CA' }`. */
  readonly subject: Readonly<Record<string, string>>;
  readonly issuer: Readonly<Record<string, string>>;
  /** Hexadecimal. */
  readonly serial: string;
  /** Unix seconds. */
  readonly notBefore: number;
  readonly notAfter: number;
  readonly spki: Uint8Array;
  readonly extensions: readonly x509.Extension[];
}

/** A certificate that says this, with the signature of `signed`. */
export async function writtenLike(signed: Uint8Array, statement: Statement): Promise<Uint8Array> {
  const { signature, signatureAlgorithm } = new x509.X509Certificate(signed);
  // Its elliptic curve tells the library how long the two numbers of a signature are.
  const signingAlgorithm = { ...signatureAlgorithm, namedCurve: curveOf(signatureAlgorithm.hash.name) };
  const webSignature = new x509.AsnEcSignatureFormatter().toWebSignature(signingAlgorithm, signature);
  if (webSignature === null) throw new Error('not an ECDSA signature');
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: statement.serial,
    subject: nameOf(statement.subject),
    issuer: nameOf(statement.issuer),
    notBefore: new Date(statement.notBefore * 1000),
    notAfter: new Date(statement.notAfter * 1000),
    publicKey: statement.spki,
    extensions: [...statement.extensions],
    signingAlgorithm,
    signature: webSignature,
  });
  return new Uint8Array(certificate.rawData);
}

/** True when the library finds `der` signed by the key of the certificate `issuer`. */
export async function isSigned(der: Uint8Array, issuer: Uint8Array): Promise<boolean> {
  return new x509.X509Certificate(der).verify({ publicKey: new x509.X509Certificate(issuer), signatureOnly: true });
}

/** SubjectPublicKeyInfo. */
export const keyOf = (der: Uint8Array): Uint8Array => new Uint8Array(new x509.X509Certificate(der).publicKey.rawData);

/** The extensions under an object identifier, as the library read them. */
export const extensionsUnder = (der: Uint8Array, oid: string): x509.Extension[] =>
  new x509.X509Certificate(der).extensions.filter(({ type }) => type.startsWith(`${oid}.`) || type === oid);

/** Content of dstack's extension `number`, without the two octet strings around it. */
export function contentOf(der: Uint8Array, number: number): Uint8Array {
  const [extension] = extensionsUnder(der, `${DSTACK}.${number}`);
  return new Uint8Array(AsnConvert.parse(extension?.value ?? new ArrayBuffer(0), OctetString).buffer);
}

const curveOf = (hash: string): string => (hash === 'SHA-384' ? 'P-384' : 'P-256');

function nameOf(attributes: Readonly<Record<string, string>>): x509.Name {
  return new x509.Name(Object.entries(attributes).map(([type, utf8String]) => ({ [type]: [{ utf8String }] })));
}

/** The extensions of our certificates. */
export const extensions = {
  names: (...names: readonly (readonly ['dns' | 'ip', string])[]) =>
    new x509.SubjectAlternativeNameExtension(names.map(([type, value]) => ({ type, value }))),
  /** The profile writes the flags over nine bits (notes/attestation.md section 9.3), the library never does. */
  keyUsage: (flags: 'signature' | 'authority') =>
    new x509.Extension('2.5.29.15', true, Buffer.from(flags === 'authority' ? '0303078600' : '0303078000', 'hex')),
  extendedKeyUsage: (...usages: string[]) => new x509.ExtendedKeyUsageExtension(usages),
  subjectKey: (keyId: string) => new x509.SubjectKeyIdentifierExtension(keyId),
  authorityKey: (keyId: string) => new x509.AuthorityKeyIdentifierExtension(keyId),
  basicConstraints: (ca: boolean, pathLength?: number) => new x509.BasicConstraintsExtension(ca, pathLength, true),
  excludedNames: (...names: readonly Partial<GeneralName>[]) =>
    new x509.Extension(
      '2.5.29.30',
      true,
      AsnConvert.serialize(
        new NameConstraints({
          excludedSubtrees: new GeneralSubtrees(
            names.map((name) => new GeneralSubtree({ base: new GeneralName(name) })),
          ),
        }),
      ),
    ),
  revocationList: (url: string) => new x509.CRLDistributionPointsExtension([url]),
  issuerAt: (url: string) => new x509.AuthorityInfoAccessExtension({ caIssuers: url }),
  /** dstack's extension `number`: an octet string inside that of every extension. */
  dstack: (number: number, content: Uint8Array) =>
    new x509.Extension(`${DSTACK}.${number}`, false, AsnConvert.serialize(new OctetString(content))),
};
