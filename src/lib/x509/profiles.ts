import type { P256Key } from '../crypto/p256.ts';
import type { AppInfo } from './app-info-extension.ts';
import { type CertificateAuthority, issuerOf } from './certificate-authority.ts';
import { type DstackExtensions, NO_DSTACK_EXTENSIONS, SPECIAL_USAGE } from './dstack-extensions.ts';
import { type CertificateIssuer, issueCertificate } from './issue.ts';
import type { SubjectName } from './name.ts';
import { PKIX_OID } from './oids.ts';
import { certificatePem } from './pem.ts';
import type { Validity } from './validity.ts';

/*
 * The certificates of dstack, one function each (notes/kms.md section 5). All return DER. `spki` is a
 * SubjectPublicKeyInfo of 91 bytes; `attestation` is stripped and bound to it.
 */

export const RA_CLIENT_NAME: SubjectName = { organization: null, commonName: 'RA-TLS TEMP Cert' };
export const ROOT_CA_NAME: SubjectName = { organization: 'Dstack', commonName: 'Dstack KMS CA' };
const TEMP_CA_NAME: SubjectName = { organization: 'Dstack', commonName: 'Dstack Client Temp CA' };
export const APP_CA_NAME: SubjectName = { organization: 'Dstack', commonName: 'Dstack App CA' };

/** The KMS root, self-signed; App CAs come below it. */
export function issueRootCa(key: P256Key, validity: Validity): Uint8Array {
  return issueSelfSigned(ROOT_CA_NAME, key, validity, 1);
}

/** The CA of client certificates, self-signed. Its key is public by design (notes/kms.md section 10). */
export function issueTempCa(key: P256Key, validity: Validity): Uint8Array {
  return issueSelfSigned(TEMP_CA_NAME, key, validity, 0);
}

function issueSelfSigned(subject: SubjectName, key: P256Key, validity: Validity, caPathLength: number): Uint8Array {
  const certificate = { subject, spki: key.spki, validity, caPathLength, dstack: NO_DSTACK_EXTENSIONS };
  return issueCertificate(certificate, issuerOf(subject, key));
}

export interface KmsRpcCertificate extends Pick<DstackExtensions, 'roots'> {
  /** Host name or IP address clients connect to. */
  readonly domain: string;
  /** Further names, such as that of a load balancer. */
  readonly altNames?: readonly string[];
  readonly spki: Uint8Array;
  /** null when the certificate is not to be attested. */
  readonly attestation: Uint8Array | null;
  readonly validity: Validity;
}

/** The KMS's own TLS certificate under its root. */
export function issueKmsRpc(
  { domain, altNames = [], spki, attestation, validity, roots }: KmsRpcCertificate,
  root: CertificateIssuer,
): Uint8Array {
  return issueCertificate(
    {
      subject: { organization: null, commonName: domain },
      spki,
      validity,
      subjectAltNames: [...new Set([domain, ...altNames])],
      dstack: { ...NO_DSTACK_EXTENSIONS, specialUsage: SPECIAL_USAGE.kmsRpc, attestation, roots },
    },
    root,
  );
}

export interface RaClientCertificate extends Pick<DstackExtensions, 'proof'> {
  readonly spki: Uint8Array;
  readonly attestation: Uint8Array;
  readonly validity: Validity;
}

/** The certificate a client shows a KMS, under the KMS's temp CA. */
export function issueRaClient(
  { spki, attestation, validity, proof }: RaClientCertificate,
  tempCa: CertificateIssuer,
): Uint8Array {
  const dstack = { ...NO_DSTACK_EXTENSIONS, attestation, proof };
  return issueCertificate({ subject: RA_CLIENT_NAME, spki, validity, dstack }, tempCa);
}

/**
 * The CA of one app under the KMS root, with its certificate freshly issued.
 * @param excludedNames host names and IP addresses no certificate under it may have
 */
export function issueAppCa(
  key: P256Key,
  appId: Uint8Array,
  validity: Validity,
  root: CertificateIssuer,
  excludedNames: readonly string[] = [],
): CertificateAuthority {
  const dstack = { ...NO_DSTACK_EXTENSIONS, appId, specialUsage: SPECIAL_USAGE.appCa };
  const ca = { subject: APP_CA_NAME, spki: key.spki, validity, caPathLength: 0, excludedNames, dstack };
  return { ...issuerOf(APP_CA_NAME, key), certificatePem: certificatePem(issueCertificate(ca, root)), key };
}

export interface AppLeafCertificate extends Pick<DstackExtensions, 'appEpoch' | 'proof'> {
  readonly subject: SubjectName;
  readonly spki: Uint8Array;
  readonly subjectAltNames: readonly string[];
  readonly serverAuth: boolean;
  readonly clientAuth: boolean;
  /** 20 bytes; null when it is not known. */
  readonly appId: Uint8Array | null;
  readonly appInfo: AppInfo | null;
  /** null when the certificate is not to carry it. */
  readonly attestation: Uint8Array | null;
  readonly validity: Validity;
}

/** The certificate an app asked for, under its App CA or, without a KMS, its app root. */
export function issueAppLeaf(leaf: AppLeafCertificate, ca: CertificateIssuer): Uint8Array {
  const { subject, spki, subjectAltNames, serverAuth, clientAuth, appId, appInfo, attestation, validity } = leaf;
  const { appEpoch, proof } = leaf;
  return issueCertificate(
    {
      subject,
      spki,
      validity,
      subjectAltNames,
      extendedKeyUsage: [...(serverAuth ? [PKIX_OID.serverAuth] : []), ...(clientAuth ? [PKIX_OID.clientAuth] : [])],
      dstack: { appId, appInfo, specialUsage: SPECIAL_USAGE.appCustom, attestation, appEpoch, proof },
    },
    ca,
  );
}
