import { p256 } from '@noble/curves/nist.js';
import type { P256Key } from '../crypto/p256.ts';
import { bitString, contextPrimitive, sequence } from '../encoding/der-write.ts';
import { hex } from '../encoding/hex.ts';
import { buildCertificate } from './build.ts';
import { checkedSigner, issuerOf } from './certificate-authority.ts';
import { type CertificateIssuer, keyIdentifier, serialNumber } from './issue.ts';
import { distinguishedName } from './name.ts';
import { EXTENSION_OID, NAME_OID, PKIX_OID } from './oids.ts';
import {
  authorityKeyIdentifier,
  basicConstraints,
  extendedKeyUsage,
  type ExtensionToWrite,
  KEY_USAGE,
  subjectKeyIdentifier,
} from './standard-extensions.ts';
import { LAST_SECOND, type Validity } from './validity.ts';

/** A self-signed CA that signs nothing but X.509-SVIDs. */
export interface IdentityCa extends CertificateIssuer {
  /** DER. */
  readonly certificate: Uint8Array;
  readonly spki: Uint8Array;
}

export interface SvidToIssue {
  readonly spiffeId: string;
  readonly dnsNames: readonly string[];
  /** Lower-case hex. */
  readonly appId: string;
  readonly composeHash: string;
  readonly spki: Uint8Array;
  readonly serial: Uint8Array;
  readonly validity: Validity;
}

const YEAR_2020 = 1_577_836_800;

/** The same bytes on every replica and at any time. The CA does not expire; it leaves the bundle. */
export function identityCa(key: P256Key, trustDomain: string): IdentityCa {
  const { spki } = key;
  // Some validators find an issuer by name alone, and a bundle can hold several CAs.
  const commonName = `Identity CA ${hex(keyIdentifier(spki).subarray(0, 8))}`;
  const issuer = issuerOf({ organization: 'Dstack', commonName }, key);
  const certificate = buildCertificate({
    serial: serialNumber(spki),
    issuer: issuer.nameDer,
    subject: issuer.nameDer,
    notBefore: YEAR_2020,
    notAfter: Number(LAST_SECOND),
    spki,
    extensions: [
      alternativeNames(`spiffe://${trustDomain}`, []),
      onlyUsage(KEY_USAGE.keyCertSign),
      basicConstraints(true, 0),
      subjectKeyIdentifier(issuer.keyId),
    ],
    // RFC 6979. A faulty signature beside the right one would reveal the key, so each is verified.
    signer: checkedSigner(key, (tbs) => p256.sign(tbs, key.scalar, { format: 'der', extraEntropy: false })),
  });
  return { ...issuer, certificate, spki };
}

/** DER of a leaf as in X509-SVID section 4. It carries no evidence, so it authenticates nobody to a KMS. */
export function svidCertificate(svid: SvidToIssue, ca: IdentityCa): Uint8Array {
  return buildCertificate({
    serial: svid.serial,
    issuer: ca.nameDer,
    subject: distinguishedName([
      ...(svid.composeHash === '' ? [] : [[NAME_OID.unit, svid.composeHash] as const]),
      [NAME_OID.commonName, svid.appId],
    ]),
    ...svid.validity,
    spki: svid.spki,
    extensions: [
      alternativeNames(svid.spiffeId, svid.dnsNames),
      onlyUsage(KEY_USAGE.digitalSignature),
      extendedKeyUsage([PKIX_OID.serverAuth, PKIX_OID.clientAuth]),
      basicConstraints(false, null),
      subjectKeyIdentifier(keyIdentifier(svid.spki)),
      authorityKeyIdentifier(ca.keyId),
    ],
    signer: ca.signer,
  });
}

function alternativeNames(uri: string, dnsNames: readonly string[]): ExtensionToWrite {
  const value = sequence(
    contextPrimitive(6, Buffer.from(uri, 'latin1')),
    ...dnsNames.map((name) => contextPrimitive(2, Buffer.from(name, 'latin1'))),
  );
  return { oid: EXTENSION_OID.subjectAltName, critical: false, value };
}

/** KeyUsage of one bit in strict DER, without the trailing zeros that `keyUsage` keeps for upstream dstack. */
function onlyUsage(bit: number): ExtensionToWrite {
  return { oid: EXTENSION_OID.keyUsage, critical: true, value: bitString(Uint8Array.of(bit), Math.log2(bit)) };
}
